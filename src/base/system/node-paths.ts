/** The absolute paths that a node hides from its services. They need not exist. */
export interface NodePaths {
  /** The node's own files and directories. A grant for a parent directory does not include them. */
  own: readonly string[]
  /** Directories that contain a file of the node. */
  nearby: readonly string[]
}
