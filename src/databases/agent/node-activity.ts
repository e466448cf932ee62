import { messageOf } from '../../base/errors.ts'
import { type Clock, delay, MINUTE_MS } from '../../base/time.ts'
import type { ServiceHost, ServiceSpec } from '../../runtime/index.ts'
import { type ActivityParts, type DatabaseActivity, type EndTarget, NO_FREE_CONNECTION } from '../contract/activity.ts'
import type { ServerActivity, StatementRunner } from '../engines/engine.ts'
import { withLibrary } from '../engines/library.ts'
import { engineOf } from '../engines/recognition.ts'
import { outputOf, runScript, type ScriptRunner } from '../engines/service-script.ts'
import type { DatabaseWrites } from '../contract/writes.ts'

/** Recent costs are measured from an earlier reading, of at least the first age if there is one. */
const RECENT_MS = { wanted: 30_000, max: 5 * MINUTE_MS }
/** Apps that a full server is refusing occupy the admin's reserved connections for a moment. */
const CONNECT = { attemptsMax: 4, delayMs: 200 }

interface NodeActivityNeeds {
  clock: Clock
  host: Pick<ServiceHost, 'runCommand'>
  planned(service: string, signal: AbortSignal): Promise<{ spec: ServiceSpec }>
}

interface Sample {
  service: string
  atMs: number
  counters: string
}

/** Reads the activity of the databases on this node. Values leave the node only if they are requested. */
export class NodeActivity {
  readonly #needs: NodeActivityNeeds
  /** Oldest first, and at most two for each service. */
  #samples: Sample[] = []

  constructor(needs: NodeActivityNeeds) {
    this.#needs = needs
  }

  /** @param clients the services whose names a session may show */
  async read(
    service: string,
    parts: ActivityParts,
    clients: readonly string[],
    signal: AbortSignal,
  ): Promise<DatabaseActivity> {
    const { server, run, isManaged } = await this.#open(service, signal)
    const atMs = this.#needs.clock.nowMs()
    const earlier = this.#baseline(service, atMs)

    const { activity, counters } = await server.read(run, { ...parts, clients, isManaged, counters: earlier?.counters })
    if (counters === undefined) return activity

    this.#keep({ service, atMs, counters })
    if (earlier) return { ...activity, recentSpanMs: Math.round(atMs - earlier.atMs) }

    const queries = activity.queries?.map((cost) => ({ ...cost, recentCalls: undefined, recentMs: undefined }))
    return { ...activity, queries }
  }

  async writes(service: string, signal: AbortSignal): Promise<DatabaseWrites> {
    const { server, run } = await this.#open(service, signal)
    return server.readWrites(run)
  }

  async endSession(service: string, id: string, signal: AbortSignal, target?: EndTarget): Promise<boolean> {
    const { server, run } = await this.#open(service, signal)
    return server.endSession(run, id, target)
  }

  #baseline(service: string, nowMs: number): Sample | undefined {
    this.#samples = this.#samples.filter(({ atMs }) => nowMs - atMs <= RECENT_MS.max)

    const own = this.#samples.filter((sample) => sample.service === service)
    return own.findLast(({ atMs }) => nowMs - atMs >= RECENT_MS.wanted) ?? own[0]
  }

  #keep(sample: Sample): void {
    const last = this.#samples.findLast(({ service }) => service === sample.service)
    if (last && sample.atMs - last.atMs < RECENT_MS.wanted) return

    const kept = this.#samples.filter((each) => each.service !== sample.service || each === last)
    this.#samples = [...kept, sample]
  }

  async #open(
    service: string,
    signal: AbortSignal,
  ): Promise<{ server: ServerActivity; run: StatementRunner; isManaged: boolean }> {
    const { clock, host } = this.#needs
    const { spec } = await this.#needs.planned(service, signal)
    const server = engineOf(spec)?.activity
    if (!server) throw new Error(`${service} is not a PostgreSQL server`)

    const isManaged = spec.manifest.managedDatabase !== undefined
    const line = isManaged ? withLibrary(spec.manifest, server.client.managed) : server.client.recognised
    const runClient: ScriptRunner = (script) =>
      runScript((command) => host.runCommand(service, command), spec, { env: {}, ...script })

    const run: StatementRunner = async (statements) => {
      const script = { title: "The database's client", line, input: [Buffer.from(statements)], signal }
      for (let attempt = 1; ; attempt++) {
        try {
          return await outputOf(runClient, script)
        } catch (error) {
          if (!messageOf(error).includes('too many clients')) throw error
          if (attempt === CONNECT.attemptsMax) throw new Error(NO_FREE_CONNECTION, { cause: error })
        }
        await delay(clock, CONNECT.delayMs, signal)
      }
    }
    return { server, run, isManaged }
  }
}
