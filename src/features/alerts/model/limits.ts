/** The limits and default times of alerts. */

/** The time without trouble after which an alert ends. */
export const calmMs: number = 5 * 60_000;
/** The same time for a service whose spec was changed to end the trouble. */
export const correctedCalmMs = 60_000;
/** The time for which a message waits for further alerts. */
export const groupingMs = 30_000;
/** The interval at which a receiver is reminded of an open alert. */
export const reminderMs: number = 24 * 3_600_000;
/** The time after which a message that cannot be delivered is dropped. */
export const deliveryMsMax: number = 24 * 3_600_000;
export const sendTimeoutMs = 10_000;
export const heartbeatMs = 60_000;
/** The time that a host may take to return after it has announced its shutdown. */
export const announcedAbsenceMs: number = 10 * 60_000;

export const openAlertsMax = 1_000;
export const resolvedAlertsMax = 200;
export const resolvedAlertMsMax: number = 7 * 24 * 3_600_000;
export const alertsPerMessageMax = 100;
/** The number of services that a node's alert lists. */
export const listedServicesMax = 200;
export const textLengthMax = 600;

export const receiversMax = 20;
/** The maximum number of stacks, and of mail addresses, of one receiver. */
export const receiverListMax = 50;
export const urlLengthMax = 2_048;
export const silencesMax = 500;
export const silenceMsMax: number = 90 * 24 * 3_600_000;
export const commentLengthMax = 200;
