import { SerialQueue } from '../../base/async/serial-queue.ts'
import { CLOSABLE_PORT_MIN } from '../../base/net/port-table.ts'
import type { OpenPort } from '../../base/services/open-ports.ts'
import { familyOf, processesWith } from '../processes/linux-processes.ts'
import { type ServerSocket, serverSockets, socketsOf } from '../processes/listening-ports.ts'
import { MARK_VARIABLE } from '../processes/orphan-reaper.ts'
import type { ServiceLog } from '../processes/output/service-log.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { type PortRequest, requestUnlistedPorts } from './port-rule.ts'

/** A running instance whose processes may open ports. */
export interface WatchedProgram {
  instance: string
  spec: ServiceSpec
  pid: number
  /** The value of {@link MARK_VARIABLE} in its processes. */
  mark: string
  /** The numbers of the ports that its file lists. */
  ports: readonly number[]
  log: Pick<ServiceLog, 'note'>
}

interface Watch extends WatchedProgram {
  /** Whether each socket of the machine belongs to the program, by inode. Finding that out is costly, so it is done once for a socket. */
  owns: Map<string, boolean>
  /** The notes that its log has already. */
  notes: Set<string>
}

interface UnlistedPort extends ServerSocket {
  owner: Watch
  /** Set if the port must stay open. */
  whyOpen: string | undefined
}

/** A program that keeps opening new ports must not fill its log, or the node's memory. */
const NOTES_MAX = 32
const REQUESTS = {
  tcp: { close: 'closeTcp', reopen: 'reopenTcp' },
  udp: { close: 'closeUdp', reopen: 'reopenUdp' },
} as const

/** Finds the ports on which programs listen although their files do not list them, and closes those ports to other machines. */
export class UnlistedPorts {
  readonly #watches = new Map<string, Watch>()
  readonly #checks = new SerialQueue()
  #found: UnlistedPort[] = []
  #isTableWorking = false

  get hasPorts(): boolean {
    return this.#found.length > 0
  }

  watch(program: WatchedProgram): void {
    this.#watches.set(program.instance, { ...program, owns: new Map(), notes: new Set() })
  }

  /** Reopens the ports of an instance that has exited. Never rejects. */
  async release(instance: string): Promise<void> {
    this.#watches.delete(instance)
    if (this.#found.some(({ owner }) => owner.instance === instance)) await this.check()
  }

  /** Lists the ports that the last check has left open. */
  openPorts(): OpenPort[] {
    const open = this.#found.filter(({ whyOpen }) => whyOpen !== undefined || !this.#isTableWorking)
    const distinct = new Map(open.map(({ owner, port }) => [`${owner.spec.name} ${port}`, { owner, port }]))
    return [...distinct.values()].map(({ owner, port }) => ({
      service: owner.spec.name,
      port,
      isFixed: false,
      isGuarded: false,
    }))
  }

  /** Closes the ports that programs have now, and reopens the others. The table forgets a port unless this is repeated. Never rejects. */
  check(): Promise<void> {
    return this.#checks.run(async () => {
      const before = this.#found.filter(isClosable)
      this.#found = await this.#find()

      const closing = this.#found.filter(isClosable)
      const ended = before.filter((old) => !closing.some((each) => isSamePort(each, old)))
      const requests = [
        ...ended.map(({ protocol, port }): PortRequest => [REQUESTS[protocol].reopen, port]),
        ...closing.map(({ protocol, port }): PortRequest => [REQUESTS[protocol].close, port]),
      ]
      if (requests.length > 0) this.#isTableWorking = await requestUnlistedPorts(requests)

      for (const each of this.#found) this.#note(each)
    })
  }

  async #find(): Promise<UnlistedPort[]> {
    if (this.#watches.size === 0) return []

    const all = await serverSockets()
    const watches = [...this.#watches.values()]
    const listed = new Set(watches.flatMap(({ ports }) => ports))
    const sockets = all.filter(({ port }) => !listed.has(port))
    await findOwners(watches, sockets)

    const owned = sockets.map((socket) => ({ ...socket, owner: watches.find(({ owns }) => owns.get(socket.inode)) }))
    const ofOthers = owned.filter(({ owner }) => !owner || !isClosedByDeploy(owner.spec))
    return owned.flatMap(({ owner, ...socket }) =>
      owner ? { ...socket, owner, whyOpen: whyOpen(socket, owner.spec, ofOthers) } : [],
    )
  }

  #note({ owner, protocol, port, whyOpen }: UnlistedPort): void {
    const reason = whyOpen ?? (this.#isTableWorking ? undefined : 'the node cannot change the firewall')
    const effect = reason ? `Other machines can reach it, because ${reason}` : 'It is now closed to other machines'
    const note = `Program listens on ${protocol.toUpperCase()} port ${port}, which its file does not list. ${effect}. ${publishingAdvice(owner.spec, port)}`
    if (owner.notes.has(note) || owner.notes.size >= NOTES_MAX) return

    owner.notes.add(note)
    owner.log.note(note)
  }
}

/** Brings each program's `owns` up to date with the sockets that exist. */
async function findOwners(watches: readonly Watch[], sockets: readonly ServerSocket[]): Promise<void> {
  const outdated = watches.filter(({ owns }) => sockets.some(({ inode }) => !owns.has(inode)))
  if (outdated.length === 0) return

  // A daemon, or a child that another thread has started, is not among the descendants that `familyOf` finds.
  const marked = new Map(outdated.map(({ mark }): [string, number[]] => [mark, []]))
  await processesWith(MARK_VARIABLE, (mark, pid) => marked.get(mark)?.push(pid) !== undefined)

  for (const watch of outdated) {
    const pids = new Set([...(await familyOf(watch.pid)), ...(marked.get(watch.mark) ?? [])])
    const own = new Set((await Promise.all([...pids].map(socketsOf))).flat())
    watch.owns = new Map(sockets.map(({ inode }) => [inode, own.has(inode)]))
  }
}

/**
 * Clients may rely on an unlisted port, so it is closed only by a deploy, and never by an upgrade or a reboot. The deploy that replaces the
 * processes also sets `nodeEnv`.
 */
function isClosedByDeploy({ nodeEnv }: ServiceSpec): boolean {
  return nodeEnv === 'production'
}

/** @param ofOthers the sockets that must stay reachable */
function whyOpen(socket: ServerSocket, spec: ServiceSpec, ofOthers: readonly ServerSocket[]): string | undefined {
  if (!isClosedByDeploy(spec)) return 'only the next deploy of the service closes it'
  if (socket.port < CLOSABLE_PORT_MIN) return `the node closes no port below ${CLOSABLE_PORT_MIN}`
  if (ofOthers.some((other) => isSamePort(other, socket))) return 'another server of the machine has the same port'
  return undefined
}

function publishingAdvice({ manifest: { ports = {}, web } }: ServiceSpec, port: number): string {
  const entries = Object.entries({ ...ports, [`port${port}`]: port }).map(([name, number]) => `${name}: ${number}`)
  const advice = `To publish it, set "ports: { ${entries.join(', ')} }"`

  // A single port is the web port without being named as that.
  const [first, second] = Object.keys(ports)
  const mustNameWeb = first !== undefined && second === undefined && web?.port === undefined
  return mustNameWeb ? `${advice} and "web: { port: ${first} }"` : advice
}

function isClosable({ whyOpen }: UnlistedPort): boolean {
  return whyOpen === undefined
}

function isSamePort(a: ServerSocket, b: ServerSocket): boolean {
  return a.protocol === b.protocol && a.port === b.port
}
