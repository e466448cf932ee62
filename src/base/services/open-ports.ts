/** A port at which other machines reach a program without passing the gateway. */
export interface OpenPort {
  service: string
  port: number
  /** Whether the service's file publishes this number. Otherwise the port should be closed, but the node cannot close it. */
  isFixed: boolean
  /** Whether a host with a login, a password or an allow list routes to the port. */
  isGuarded: boolean
}

/** The most that a node reports. */
export const OPEN_PORTS_MAX = 64

/** Stands for a service's web port in a list of port names, as it does when a host names no port. */
export const WEB_PORT = ''

/** Installs the rule that closes programs' ports. */
export const CLOSE_PORTS_COMMAND = 'sudo p2p service close-ports'

export function openPortText({ service, port }: Pick<OpenPort, 'service' | 'port'>, nodeId: string): string {
  return `${service} listens on port ${port} of an address that other machines can reach, and no firewall rule of ${nodeId} is known to close that port`
}

/** @param canHaveRule whether the machine runs Linux */
export function openPortRemedy({ isFixed }: Pick<OpenPort, 'isFixed'>, nodeId: string, canHaveRule: boolean): string {
  const ofFirewall = `If another firewall closes the port, add "trust_firewall: true" to the config file of ${nodeId}`
  const ofApp = 'Make the app listen on the address in the variable HOST, which is 127.0.0.1'

  if (isFixed)
    return `A fixed number in "ports" publishes the port. To keep a program's port closed, add "publish: false". ${ofFirewall}`
  if (!canHaveRule) return `${ofApp}. ${ofFirewall}`
  return `${ofApp}. Or close the ports of all programs: on ${nodeId}, install nftables and run "${CLOSE_PORTS_COMMAND}". ${ofFirewall}`
}

/** Explains why a host with access rules cannot route to a port. */
export function openPortRefusal(open: OpenPort, nodeId: string, canHaveRule: boolean): string {
  const effect = "Visitors could therefore bypass its host's login, password or allow list"
  return `${openPortText(open, nodeId)}. ${effect}. ${openPortRemedy(open, nodeId, canHaveRule)}`
}
