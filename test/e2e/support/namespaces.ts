import { execFileSync } from 'node:child_process'
import { isIPv6 } from 'node:net'
import type { Cleanup } from './node-process.ts'
import './own-network.ts'

/** A test machine: a network namespace with the requested interfaces. */
export interface TestMachine {
  name: string
  /** Address of the first interface. */
  address: string
  /** Addresses of all requested interfaces, in order. */
  addresses: readonly string[]
  /** Command prefix that runs a command on this machine. */
  prefix: string[]
  /**
   * Address at which this process can reach the machine, whatever happens to its other interfaces. The interface is named like those of
   * container engines, so nodes do not announce it.
   */
  controlAddress: string
  /** Address at which the machine reaches this process, through that interface. */
  testAddress: string
  /** Takes a link down, or brings it up and waits for its carrier, as a server does before it starts a node. */
  setLink(name: string, state: 'up' | 'down'): void
  /** Adds an address to an interface. */
  addAddress(name: string, address: string): void
  /** Replaces the address of an interface, as a new DHCP lease would. */
  replaceAddress(name: string, from: string, to: string): void
  /**
   * Replaces the inbound packet filter with these nftables rules, such as `ip saddr 10.77.2.2 drop`. Loopback and the control interface are
   * exempt.
   */
  filter(...rules: string[]): void
  /** Limits the traffic to its first interface to a rate such as `2mbit`. @returns a function that removes the limit */
  throttle(rate: string): () => void
  isThrottled(): boolean
}

/** A machine's interfaces and their addresses, such as `{ eth0: '10.77.1.2/24' }`. */
export type MachinePlan = Readonly<Record<string, string>>

export interface NetworkOptions {
  /** Whether a router (`.1` or `::1` in each network) connects the networks. It is the default route on each machine's first interface. */
  hasRouter: boolean
}

/** Counts the networks and machines created by this process. */
let networks = 0
let hostsMade = 0

/**
 * Creates test machines. Interfaces in the same subnet share an Ethernet segment. Everything is removed after the test. Requires root on
 * Linux.
 */
export function makeNetwork(t: Cleanup, plans: readonly MachinePlan[], options: NetworkOptions): TestMachine[] {
  const id = `p2p${process.pid % 100_000}n${++networks}`
  const switches = `${id}s`
  const names = [switches]
  t.after(() => {
    for (const name of names) {
      try {
        ip('netns', 'delete', name)
      } catch {
        // It was never created or is already gone.
      }
    }
  })
  ip('netns', 'add', switches)
  if (options.hasRouter) setKernel(switches, 'net.ipv4.ip_forward=1', 'net.ipv6.conf.all.forwarding=1')
  const bridges = new Map<string, string>()
  const hosts = plans.map((plan, index): TestMachine => {
    const name = `${id}h${index + 1}`
    names.push(name)
    ip('netns', 'add', name)
    ip('-n', name, 'link', 'set', 'lo', 'up')
    const control = addControlInterface(name)
    const addresses = Object.entries(plan).map(([device, cidr], position) => {
      const network = networkOf(cidr)
      const bridge = bridges.get(network) ?? `lan${bridges.size}`
      if (!bridges.has(network)) addBridge(switches, bridge, options.hasRouter ? routerIn(cidr) : undefined)
      bridges.set(network, bridge)
      const leg = `h${index + 1}l${position}`
      ip('link', 'add', device, 'netns', name, 'type', 'veth', 'peer', 'name', leg, 'netns', switches)
      ip('-n', switches, 'link', 'set', leg, 'master', bridge, 'up')
      setAddress(name, 'add', device, cidr)
      ip('-n', name, 'link', 'set', device, 'up')
      if (options.hasRouter && position === 0) addDefaultRoute(name, cidr)
      return cidr.split('/')[0] as string
    })
    const tc = (action: string, ...qdisc: string[]): Buffer =>
      execFileSync('tc', ['-n', switches, 'qdisc', action, 'dev', `h${index + 1}l0`, 'root', ...qdisc])
    return {
      name,
      address: addresses[0] as string,
      addresses,
      prefix: ['ip', 'netns', 'exec', name],
      ...control,
      setLink(device, state) {
        ip('-n', name, 'link', 'set', device, state)
        if (state === 'down') return

        // The kernel dropped the default route, and there is no DHCP client to restore it.
        const isFirst = device === Object.keys(plan)[0]
        if (isFirst && options.hasRouter) addDefaultRoute(name, plan[device] as string)
        waitForCarriers(name, [device])
      },
      addAddress: (device, cidr) => setAddress(name, 'add', device, cidr),
      replaceAddress(device, from, to) {
        // Order matters: deleting the primary address of a subnet also deletes its secondary addresses.
        setAddress(name, 'delete', device, from)
        setAddress(name, 'add', device, to)
      },
      filter: (...rules) => setFilter(name, rules),
      throttle(rate) {
        tc('add', 'tbf', 'rate', rate, 'burst', '32kb', 'latency', '100ms')
        return () => tc('delete')
      },
      isThrottled: () => tc('show').includes('tbf'),
    }
  })
  for (const [index, { name }] of hosts.entries()) waitForCarriers(name, [CONTROL, ...Object.keys(plans[index] ?? {})])
  return hosts
}

/** Creates `count` machines, each in its own subnet (10.77.N.0/24), connected by a router. */
export function makeMachines(t: Cleanup, count: number): TestMachine[] {
  const plans = Array.from({ length: count }, (_, index) => ({ eth0: `10.77.${index + 1}.2/24` }))
  return makeNetwork(t, plans, { hasRouter: true })
}

function ip(...args: string[]): void {
  execFileSync('ip', args, { stdio: ['ignore', 'ignore', 'pipe'] })
}

/**
 * Waits until these interfaces have a carrier. The kernel's link watch reports a carrier up to a second late, and the interface is not listed
 * until then.
 */
function waitForCarriers(namespace: string, devices: readonly string[]): void {
  const pause = new Int32Array(new SharedArrayBuffer(4))
  const isDown = (link: { ifname: string; operstate: string }): boolean =>
    devices.includes(link.ifname) && link.operstate !== 'UP'
  const limit = Date.now() + 10_000
  while (
    (JSON.parse(execFileSync('ip', ['-n', namespace, '-j', 'link'], { encoding: 'utf8' })) as never[]).some(isDown)
  ) {
    if (Date.now() > limit) throw new Error(`An interface of ${namespace} failed to come up`)
    Atomics.wait(pause, 0, 0, 20)
  }
}

function setKernel(namespace: string, ...settings: string[]): void {
  execFileSync('ip', ['netns', 'exec', namespace, 'sysctl', '-qw', ...settings])
}

/** Skips duplicate address detection, which would make an IPv6 address unusable for a second. */
function setAddress(namespace: string, action: 'add' | 'delete', device: string, cidr: string): void {
  const flags = action === 'add' && isIPv6(cidr.split('/')[0] as string) ? ['nodad'] : []
  ip('-n', namespace, 'addr', action, cidr, 'dev', device, ...flags)
}

function addBridge(namespace: string, bridge: string, router: string | undefined): void {
  ip('-n', namespace, 'link', 'add', bridge, 'type', 'bridge')
  if (router !== undefined) setAddress(namespace, 'add', bridge, router)
  ip('-n', namespace, 'link', 'set', bridge, 'up')
}

function addDefaultRoute(namespace: string, cidr: string): void {
  const router = routerIn(cidr).split('/')[0] as string
  ip('-n', namespace, 'route', 'add', 'default', 'via', router)
}

/** Uses addresses from the RFC 2544 benchmarking range, in this process's private network. */
function addControlInterface(namespace: string): Pick<TestMachine, 'controlAddress' | 'testAddress'> {
  const index = hostsMade++
  const near = `198.18.0.${index * 4 + 1}`
  const far = `198.18.0.${index * 4 + 2}`
  const outside = `control${index}`
  ip('link', 'add', outside, 'type', 'veth', 'peer', 'name', CONTROL, 'netns', namespace)
  ip('addr', 'add', `${near}/30`, 'dev', outside)
  ip('link', 'set', outside, 'up')
  setAddress(namespace, 'add', CONTROL, `${far}/30`)
  ip('-n', namespace, 'link', 'set', CONTROL, 'up')
  return { controlAddress: far, testAddress: near }
}

const CONTROL = 'docker0'

/** Supports only the prefix lengths that tests use: /24 and /64. */
function networkOf(cidr: string): string {
  return cidr.includes(':') ? cidr.slice(0, cidr.lastIndexOf(':')) : cidr.slice(0, cidr.lastIndexOf('.'))
}

function routerIn(cidr: string): string {
  const [, bits] = cidr.split('/')
  return `${networkOf(cidr)}${cidr.includes(':') ? ':' : '.'}1/${bits}`
}

function setFilter(namespace: string, rules: readonly string[]): void {
  const lines = [
    'table inet p2p_test',
    'delete table inet p2p_test',
    'table inet p2p_test {',
    '  chain input {',
    '    type filter hook input priority 0; policy accept;',
    `    iifname { "lo", "${CONTROL}" } accept`,
    ...rules.map((rule) => `    ${rule}`),
    '  }',
    '}',
    '',
  ]
  execFileSync('ip', ['netns', 'exec', namespace, 'nft', '-f', '-'], { input: lines.join('\n') })
}
