/** The packages of Docker that apt could upgrade. Setup holds them back from automatic updates, because they restart every container. */
export interface DockerUpdate {
  packages: { name: string; installed: string; available: string }[]
  /** Why apt could not be asked. */
  failure?: string | undefined
}

/** Returns the command that installs the update on these nodes, or with `--all`, on all of them. */
export function dockerUpdateCommand(nodes: string): string {
  return `p2p nodes reboot ${nodes} --update-docker`
}
