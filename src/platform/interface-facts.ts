import { readFileSync } from 'node:fs'
import { SocketAddress } from 'node:net'
import { networkInterfaces } from 'node:os'
import { platform } from 'node:process'
import type { InterfaceFact } from '../base/net/interface-fact.ts'
import { lastKnown } from './last-known.ts'

/** Linux device `type` values that indicate a tunnel: PPP, IPIP, IP6IP6, SIT, GRE, GRE6, and tun or WireGuard (linux/if_arp.h). */
const TUNNEL_TYPES = new Set([512, 768, 769, 776, 778, 823, 65_534])
/** The `tun_flags` bit that distinguishes a tun device (layer 3) from a tap device, which virtual machines use (linux/if_tun.h). */
const IFF_TUN = 0x0001
/** Flag of a temporary address (linux/if_addr.h). */
const IFA_F_TEMPORARY = 0x01
/** MAC address of virtual layer 3 interfaces, such as Wintun, utun and the built-in Windows VPNs. */
const NO_MAC = '00:00:00:00:00:00'
/** MAC address prefix of TAP-Windows adapters, which can have any name. No hardware uses this prefix. */
const TAP_WINDOWS_MAC = /^00:ff:/i
const TUNNEL_NAME = /^(?:utun|tun|wg|tailscale|zt|ppp|ipsec|gif)\d*$|wireguard|tailscale|openvpn|zerotier|\bvpn\b/i

const currentInterfaces = lastKnown(networkInterfaces)
let known = { interfaces: '', facts: [] as InterfaceFact[] }

/**
 * Returns the addresses of every interface that is up. Tunnels are detected by device type on Linux, and by the missing hardware address on
 * macOS and Windows. On Linux, temporary IPv6 addresses (RFC 8981) are skipped: they change daily, and each interface also has a stable
 * address.
 */
export function interfaceFacts(): InterfaceFact[] {
  const current = currentInterfaces()
  const interfaces = JSON.stringify(current)
  // Nodes poll this function, and the details take several file reads per interface.
  if (interfaces !== known.interfaces) known = { interfaces, facts: factsOf(current) }
  return [...known.facts]
}

function factsOf(interfaces: ReturnType<typeof networkInterfaces>): InterfaceFact[] {
  const temporary = temporaryAddresses(platform === 'linux' ? readText('/proc/net/if_inet6') : undefined)
  return Object.entries(interfaces).flatMap(([name, all = []]) => {
    const addresses = all.filter(({ address }) => !temporary.has(address))
    const mac = addresses.find(({ internal }) => !internal)?.mac
    const isTunnel = isTunnelInterface({ name, mac, system: platform })
    return addresses.map(({ address, family, cidr, internal }) => ({
      name,
      address,
      family,
      prefixLength: Number(cidr?.split('/')[1] ?? (family === 'IPv4' ? 32 : 128)),
      internal,
      isTunnel,
    }))
  })
}

/**
 * @param mac undefined for loopback
 * @param readKernelFact reads a file in /sys/class/net/<name>, or returns undefined if it is missing; replaced in tests
 */
export function isTunnelInterface(
  { name, mac, system }: { name: string; mac: string | undefined; system: NodeJS.Platform },
  readKernelFact = readLinuxFact,
): boolean {
  if (TUNNEL_TYPES.has(Number(readKernelFact(name, 'type')))) return true
  const tunFlags = Number(readKernelFact(name, 'tun_flags') ?? 0)
  if ((tunFlags & IFF_TUN) !== 0) return true
  if (/^DEVTYPE=wireguard$/m.test(readKernelFact(name, 'uevent') ?? '')) return true
  if (system !== 'linux' && mac === NO_MAC) return true
  if (system === 'win32' && TAP_WINDOWS_MAC.test(mac ?? '')) return true
  return TUNNEL_NAME.test(name)
}

/** @param table text of /proc/net/if_inet6: address, index, prefix length, scope and flags in hexadecimal, name */
export function temporaryAddresses(table = ''): ReadonlySet<string> {
  const rows = table.split('\n').map((line) => line.trim().split(/\s+/))
  const temporary = rows.filter(([, , , , flags = '0']) => (Number.parseInt(flags, 16) & IFA_F_TEMPORARY) !== 0)
  return new Set(
    temporary.map(([digits = '']) => {
      const address = digits.replaceAll(/(.{4})(?=.)/g, '$1:')
      return new SocketAddress({ family: 'ipv6', address }).address
    }),
  )
}

function readLinuxFact(name: string, fact: string): string | undefined {
  return platform === 'linux' ? readText(`/sys/class/net/${name}/${fact}`)?.trim() : undefined
}

function readText(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return undefined
  }
}
