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
/** @limit Alerts: Time for a receiver to answer, in milliseconds. */
export const sendTimeoutMs = 10_000;
/** @limit Alerts: Time for a mail server to answer a command, in milliseconds. */
export const mailStepMs = 30_000;
/**
 * @limit Alerts: Time for a mail server to confirm a message, in milliseconds. A test waits only
 * for a minute.
 *
 * It is that of RFC 5321, because a message that is repeated too early arrives twice.
 */
export const mailConfirmationMs: number = 10 * 60_000;
/** @limit Alerts: Wait before another attempt, in milliseconds. It also limits `Retry-After`. */
export const retryMsMax = 3_600_000;
/** The interval at which Alertmanager is told of the open alerts, which it would otherwise end. */
export const repetitionMs = 30_000;
export const heartbeatMs = 60_000;
/** The time that a host may take to return after it has announced its shutdown. */
export const announcedAbsenceMs: number = 10 * 60_000;

/** @limit Alerts: Open alerts. Further trouble waits, and `shoal alert ls` warns. */
export const openAlertsMax = 1_000;
/** @limit Alerts: Resolved alerts that are kept. None is kept for more than a week. */
export const resolvedAlertsMax = 200;
export const resolvedAlertMsMax: number = 7 * 24 * 3_600_000;
/**
 * @limit Alerts: Alerts in one message. The rest follows in the next message. Chat formats shorten
 * the list.
 */
export const alertsPerMessageMax = 100;
/** The number of services that an alert lists. */
export const listedServicesMax = 200;
/** The number of volumes, and of sites, that an alert lists for one service. */
export const serviceDetailsMax = 5;
/** The total length of the names of the volumes and sites in one alert. */
export const detailsLengthMax = 4_000;
export const textLengthMax = 600;
/** The advice is longer, because a command that is cut off cannot be run. */
export const adviceLengthMax = 2_000;

/** @limit Alerts: Receivers of alerts. */
export const receiversMax = 20;
/** @limit Alerts: Stacks or mail addresses of a receiver. */
export const receiverListMax = 50;
/** @limit Alerts: URL of a receiver, in characters. */
export const urlLengthMax = 2_048;
/** @limit Alerts: Template of a receiver, in characters. It gets a tenth of the template steps. */
export const receiverTemplateLengthMax = 16_384;
/** @limit Alerts: Request that a template produces, in bytes. */
export const templateBodyBytesMax = 262_144;
/** @limit Alerts: Silences. A silence lasts at most 90 days. */
export const silencesMax = 500;
export const silenceMsMax: number = 90 * 24 * 3_600_000;
export const commentLengthMax = 200;
