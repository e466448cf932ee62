/**
 * `call`: a method ran. `sent`: a node sent a call to another one. `unrouted`: a call reached no instance. `event`: a subscriber handled an event.
 * `task`: one attempt at a task. `event-task`: the same, if an event queued it. Nodes exchange these names.
 */
export const SPAN_KINDS = ['call', 'sent', 'unrouted', 'event', 'task', 'event-task'] as const
export type SpanKind = (typeof SPAN_KINDS)[number]
