/*
 * RPC methods for tasks, between a node and a service's process. The node calls `$/task` {method, start}, which responds with the attempt's
 * end, and `$/interrupt` {task, interruption}. Meanwhile the process calls `$/report` {task}, with an `entry` to save, its `progress`, or
 * neither if it has timed out.
 */
export const RUN_METHOD = '$/task'
export const INTERRUPT_METHOD = '$/interrupt'
export const REPORT_METHOD = '$/report'

/** These calls last as long as the attempt. The process enforces the method's timeout. */
export const LINK_TIMEOUT_MS = 366 * 24 * 60 * 60 * 1_000
