/** Says that a program keeps files in its home folder, and how to protect them. @param entry the name of one of them */
export function homeFilesText(service: string, entry: string, nodeId = 'this node'): string {
  return `${service} keeps files such as ~/${entry} in its home folder on ${nodeId}, which is neither moved nor backed up. To change that, add "volumes: [${service.slice(0, 58)}-home:~]" to the service in p2p.yaml. If they are disposable, set "data: ephemeral"`
}
