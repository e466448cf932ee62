/* Commands need these without loading the schemas of unused-data.ts. */

/** Time limit for restoring or deleting an unused directory, which includes stopping and starting the service. */
export const DATA_CHANGE_MS_MAX = 600_000
/** Time limit for listing the unused directories on a node. */
export const DATA_LIST_MS_MAX = 60_000
