/** The errors with which a thread has failed to load its program or the modules. Only after these can a preload help. */

export const loadFailures = new WeakSet<object>();
