import { type ControlStore, getJson, jsonValue } from '../../base/store/control-store.ts'
import { scheduleProblem } from '../../base/text/cron.ts'
import { RpcError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { SilenceRequest } from '../contract/alert-schemas.ts'
import { type ActiveSilence, activeSilences, type Silence } from './silence.ts'
import { CLUSTER_LIMITS } from '../../base/cluster/limits.ts'
import { limitRefusal, type LimitUse } from '../../base/cluster/limit-use.ts'

const KEY = 'alerts/silences'
const SILENCE_MS_MAX = 366 * 86_400_000
/** Expiry time of a silence that recurs indefinitely. */
const NEVER_MS = Date.UTC(9999, 11, 31)

/** Validates, stores and removes silences. */
export class Silences {
  readonly #needs: { clock: Clock; random: Random; store: ControlStore }
  #silences: Silence[] = []

  constructor(needs: { clock: Clock; random: Random; store: ControlStore }) {
    this.#needs = needs
  }

  async load(): Promise<void> {
    this.#silences = (await getJson<Silence[]>(this.#needs.store, KEY)) ?? []
  }

  /** Returns the silences that have not expired. */
  held(nowMs: number): Silence[] {
    return this.#silences.filter(({ untilMs }) => untilMs > nowMs)
  }

  /** A silence counts towards the share of its author. */
  limitUse(): LimitUse {
    const held = this.held(this.#needs.clock.wallMs())
    return { limit: CLUSTER_LIMITS.silences, used: held.length, holdings: () => held.map(({ by }) => [by, 1]) }
  }

  /** Returns the silences that are currently active. */
  active(nowMs: number): ActiveSilence[] {
    return activeSilences(this.#silences, nowMs)
  }

  /** @throws {RpcError} P2P_RPC_INVALID_PARAMS if the silence matches everything or would never be active, or there are too many silences */
  async add(request: SilenceRequest, by: string): Promise<Silence> {
    const { clock, random } = this.#needs
    const nowMs = clock.wallMs()
    const unexpired = this.held(nowMs)
    const silence = silenceOf(request, { id: Buffer.from(random.bytes(6)).toString('hex'), by, nowMs })
    const refusal = limitRefusal(this.limitUse(), [[by, 1]])
    if (refusal !== undefined) throw invalidSilence(refusal)
    await this.#save([...unexpired, silence])
    return silence
  }

  /** @returns false if there is no such silence */
  async end(id: string): Promise<boolean> {
    const left = this.#silences.filter((silence) => silence.id !== id)
    if (left.length === this.#silences.length) return false
    await this.#save(left)
    return true
  }

  async #save(silences: Silence[]): Promise<void> {
    await this.#needs.store.transact({ operations: [{ type: 'put', key: KEY, value: jsonValue(silences) }] })
    this.#silences = silences
  }
}

/** @throws {RpcError} P2P_RPC_INVALID_PARAMS if the silence matches everything or would never be active */
function silenceOf(request: SilenceRequest, { id, by, nowMs }: { id: string; by: string; nowMs: number }): Silence {
  const { alert_id: alertId, rule, node_id: nodeId, service, from, until, recurrence, reason } = request
  const fromMs = from === undefined ? undefined : Date.parse(from)
  const untilMs = until === undefined ? NEVER_MS : Date.parse(until)
  if (alertId === undefined && rule === undefined && nodeId === undefined && service === undefined) {
    throw invalidSilence('A silence cannot cover all alerts. Specify an alert, a rule, a node or a service')
  }
  if (!recurrence && !(untilMs > nowMs && untilMs <= nowMs + SILENCE_MS_MAX)) {
    throw invalidSilence('A silence must end in the future, within one year')
  }
  if (fromMs !== undefined && fromMs >= untilMs) throw invalidSilence('A silence must start before it ends')
  const problem = recurrence && scheduleProblem(recurrence.schedule, recurrence.time_zone)
  if (problem !== undefined) throw invalidSilence(`The silence would never be active: ${problem}`)
  return {
    id,
    ...(alertId !== undefined && { alertId }),
    ...(rule !== undefined && { rule }),
    ...(nodeId !== undefined && { nodeId }),
    ...(service !== undefined && { service }),
    ...(fromMs !== undefined && { fromMs }),
    untilMs,
    ...(recurrence && {
      recurrence: {
        schedule: recurrence.schedule,
        timeZone: recurrence.time_zone,
        durationMs: recurrence.duration_s * 1_000,
      },
    }),
    by,
    ...(reason !== undefined && { reason }),
  }
}

function invalidSilence(message: string): RpcError {
  return new RpcError('P2P_RPC_INVALID_PARAMS', message)
}
