export { isAddressRange } from './address-ranges.ts'
export { dashboardOrigin, isDashboard } from './dashboard-host.ts'
export { GatewayAgent } from './gateway-agent.ts'
export { GatewayProcess } from './gateway-process.ts'
export { coversName, formatHost, isAddress, parseHost, requestedName } from './host-name.ts'
export { HostTable } from './host-table.ts'
export { hashPassword, matchesPassword, type PasswordHash } from './password-hash.ts'
export { createSignInRelay, type SignInRelayNeeds } from './sign-in-relay.ts'
export { OpenTunnels } from './tunnel/open-tunnels.ts'
export { TunnelServer } from './tunnel/tunnel-server.ts'
export { acceptTunnels } from './tunnel/upgrade-to-tunnels.ts'
export {
  connectForward,
  PORT_FORWARD_PROTOCOL,
  forwardConnection,
  openForward,
  serveForward,
} from './uses/port-forward.ts'
export { UseTunnels, type MethodServer, type PortConnector } from './uses/use-tunnels.ts'
export { httpsPortOf } from './https-port.ts'
