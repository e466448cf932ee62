import { once } from 'node:events'
import { createServer, type Server } from 'node:net'
import { networkInterfaces } from 'node:os'
import { LISTEN_BACKLOG } from '../base/net/listen-backlog.ts'
import { messageOf, TransportError } from '../base/errors.ts'
import { type GatewayInterfaces, staysOnLoopback } from '../base/net/gateway-interfaces.ts'
import { type ChildExit, startChild } from '../platform/os/index.ts'
import {
  type GatewayCommand,
  type GatewayProcessMessage,
  type GatewaySettings,
  SECOND_ADDRESS_FLAG,
} from './contract/gateway-settings.ts'
import { portHolder } from './port-holder.ts'

/** The command that starts the gateway process, including its permission flags. */
export interface GatewayLaunchCommand {
  command: string
  args: readonly string[]
}

/** A gateway process, as a child of the node or of its shim. */
export interface GatewayChild {
  /** Rejects if the process could not be started. */
  readonly exited: Promise<ChildExit>
  send(command: GatewayCommand): void
  onReport(listener: (report: GatewayProcessMessage) => void): void
  kill(): void
}

/** A gateway process that an earlier node process has left. */
export interface GatewaySurvivor {
  child: GatewayChild
  ports: readonly number[]
  isStopping: boolean
  /** Whether it runs other code than a new process would. */
  isOutdated: boolean
  /** Where it believes the services to be. */
  services: GatewaySettings['services']
}

export interface GatewayStarter {
  /** Oldest first. */
  readonly survivors: readonly GatewaySurvivor[]
  /** Whether the processes continue when the node process exits. */
  readonly isKeeping: boolean
  /** @throws {TransportError} P2P_TRANSPORT_PORT_TAKEN or P2P_TRANSPORT_LISTEN_FAILED with a suggested fix */
  openPorts(ports: readonly number[]): Promise<void>
  /** Starts a process on the open ports. Call it in the same turn in which they were opened. */
  spawn(): GatewayChild
  /** Gives up the ports. They stay open for as long as a process listens on them. */
  closePorts(): void
}

/** Starts gateway processes that exit with the node process. */
export function ownStarter({ command, args }: GatewayLaunchCommand, interfaces: GatewayInterfaces): GatewayStarter {
  const servers: Server[] = []
  let hosts: (string | undefined)[] = []
  const closePorts = (): void => {
    for (const server of servers.splice(0)) server.close()
  }
  return {
    survivors: [],
    isKeeping: false,
    closePorts,
    async openPorts(ports) {
      if (process.platform === 'win32') {
        // The gateway process inherits its listening sockets as file descriptors, which sockets on Windows do not have.
        throw new TransportError(
          'P2P_TRANSPORT_LISTEN_FAILED',
          'A node on Windows cannot be a gateway. Choose a Linux or macOS node',
        )
      }
      hosts = staysOnLoopback(interfaces, ports) ? loopbackAddresses() : [undefined]
      try {
        for (const host of hosts) {
          for (const port of ports) servers.push(await openPort(port, host))
        }
      } catch (error) {
        closePorts()
        throw error
      }
    },
    spawn() {
      const flags = hosts.length > 1 ? [SECOND_ADDRESS_FLAG] : []
      const child = startChild(command, [...args, ...flags], {
        // Do not inherit the node's environment, which may contain passwords.
        env: {},
        stdio: ['ignore', 'ignore', 'inherit', 'ipc', ...servers.map(descriptorOf)],
        windowsHide: true,
      })
      // The child now owns the sockets, so this process must not accept connections on them.
      closePorts()
      return {
        exited: child.exited,
        send: (message) => child.send(message),
        onReport: (listener) => child.onMessage((message) => listener(message as GatewayProcessMessage)),
        kill: () => void child.kill('SIGKILL'),
      }
    },
  }
}

/** A name under `localhost` may resolve to either address, and no single socket accepts both. */
function loopbackAddresses(): string[] {
  const interfaces = Object.values(networkInterfaces()).flat()
  const hasIpv6 = interfaces.some((each) => each?.address === '::1')
  return hasIpv6 ? ['127.0.0.1', '::1'] : ['127.0.0.1']
}

function descriptorOf(server: Server): number {
  return (server as unknown as { _handle: { fd: number } })._handle.fd
}

async function openPort(port: number, host: string | undefined): Promise<Server> {
  // Without a host, it listens on both IPv4 and IPv6 if the machine has IPv6.
  const server = createServer({ pauseOnConnect: true }).listen(port, host, LISTEN_BACKLOG)
  try {
    await once(server, 'listening')
    return server
  } catch (error) {
    throw await listenError(port, error as NodeJS.ErrnoException)
  }
}

export async function listenError(port: number, error: NodeJS.ErrnoException): Promise<TransportError> {
  if (error.code === 'EADDRINUSE') {
    const holder = (await portHolder(port)) ?? 'another process'
    const message = `Port ${port} is in use by ${holder}. Stop it, or put the gateway behind it: p2p gateways add NODE --http-port 8080 --https-port 8443 --trust-proxy 127.0.0.1`
    return new TransportError('P2P_TRANSPORT_PORT_TAKEN', message, { port })
  }
  const remedy =
    error.code === 'EACCES'
      ? 'this user may not bind ports below 1024. Add AmbientCapabilities=CAP_NET_BIND_SERVICE to the systemd service, or run: sysctl -w net.ipv4.ip_unprivileged_port_start=80'
      : messageOf(error)
  return new TransportError('P2P_TRANSPORT_LISTEN_FAILED', `Cannot listen on port ${port}: ${remedy}`, { port })
}
