/** The parts of a node's installation that are upgraded separately: the running release, the installed `p2p` command and the systemd unit. */
export const INSTALLATION_PARTS = ['release', 'command', 'unit'] as const

/** A part that does not match the others. */
export interface StalePart {
  part: (typeof INSTALLATION_PARTS)[number]
  detail: string
  /** What to do on the node's machine. */
  remedy: string
}
