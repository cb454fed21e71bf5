/** The timeouts of volume plugins. */

/** The timeout of the Create and Mount requests, as in Docker. */
export const longRequestMs = 120_000;
/** The timeout of the other volume requests, as in Docker. */
export const requestMs = 60_000;
/** The timeout of the handshake and of the Capabilities request. */
export const handshakeMs = 10_000;
/** How long an operation waits for a plugin that is missing or refuses connections. */
export const pluginWaitMs = 10_000;
/** The interval between attempts to reach such a plugin. */
export const pluginRetryMs = 200;
/** How long `docker volume ls`, and the search for a volume without a driver, wait for a plugin. */
export const queryWaitMs = 3_000;
/** How long a task waits for a mount before its status reports the wait. */
export const taskMountWaitMs = 5_000;
/** How long the exit or removal of a container waits for a plugin. The request then continues in the background. */
export const releaseWaitMs = 10_000;
/** The interval at which plugins are discovered, mounts are checked and failed unmounts are retried. */
export const pluginCheckMs = 3_000;
/** How long a managed plugin may take to open its socket, unless the client sets a timeout. */
export const pluginStartMs = 30_000;
/** How long a managed plugin may take to exit after SIGTERM. */
export const pluginStopMs = 10_000;
/** The longest delay before a managed plugin that has exited is started again. */
export const pluginRestartMsMax = 30_000;
/**
 * @limit Containers: Volume plugins that a node reports. Tasks that need another one are not placed
 * on the node.
 */
export const reportedDriversMax = 32;
/** The maximum length of an error message from a plugin. */
export const pluginErrorLengthMax = 1_000;
