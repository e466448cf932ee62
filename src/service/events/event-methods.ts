/*
 * RPC methods for events. A service process calls `$/subscribe` {number, pattern, delivery, method, formerNames}, `$/unsubscribe` {number} and `$/publish` {topic,
 * data} on its node. The node delivers events with `$/event` {number, topic, from, data}, and the process responds once it has handled the
 * event, with `"failed"` if its handler threw an error that it has logged, or with `false` to return it. An exiting process sets `isLeaving` in `$/unsubscribe`, so that queued events go to the next instance.
 * Between nodes, events are sent with `$/event` {topic, service, scope, balanced, queued, data}.
 */

export const EVENT_METHOD = '$/event'
/** Response for an event that an exiting process has not started handling. */
export const GIVEN_BACK = 'false'
/** Response for an event whose handler has failed. */
export const HANDLER_FAILED = 'failed'
export const PUBLISH_METHOD = '$/publish'
export const SUBSCRIBE_METHOD = '$/subscribe'
export const UNSUBSCRIBE_METHOD = '$/unsubscribe'
