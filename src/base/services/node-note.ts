/** The field that marks a line in a service's log as written by its node. */
export const NODE_NOTE = { logged_by: 'p2p' } as const
