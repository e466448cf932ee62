import type { Component } from '../../base/component.ts'
import { getJson, jsonValue } from '../../base/store/control-store.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import { Listeners } from '../../base/async/listeners.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { LogReader } from '../contract/log-line.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import type { Timer } from '../../base/time.ts'
import { transactSteps } from '../../base/store/transact-steps.ts'
import type {
  AlertsApi,
  AlertsWire,
  AlertTargetWire,
  AlertTest,
  SilenceRequest,
  SilenceWire,
} from '../contract/alert-schemas.ts'
import { displayName } from '../timeline/deployment-events.ts'
import type { EventRecorder } from '../timeline/event-store.ts'
import { followLog } from '../logs/follow-log.ts'
import type { Alert, AlertNotice, Condition, EffectChange } from './alert.ts'
import { AlertMachine } from './alert-machine.ts'
import { alertMessage, type AlertMessage, type AlertOrigin } from './alert-message.ts'
import { attempt, Outbox } from './outbox.ts'
import { alertWire, firingFirst, pastProblemsWire, silenceWire } from './alert-wire.ts'
import type { Problem } from '../contract/problem.ts'
import type { ClusterProblems } from '../problems/cluster-problems.ts'
import type { ExternalHosts } from '../../base/net/external-hosts.ts'
import { type Audience, seenBy } from '../contract/audience.ts'
import { noticesFor } from './project-notices.ts'
import type { AlertSender } from './send/alert-sender.ts'
import { Silences } from './silences.ts'
import { LostMachines } from './lost-machines.ts'
import { PROJECT_TARGETS_KEY, StoredTargets, type StoredTargetsNeeds } from './stored-targets.ts'
import type { LimitUse } from '../../base/cluster/limit-use.ts'

export interface AlertsNeeds extends StoredTargetsNeeds {
  problems: ClusterProblems
  random: Random
  log: Logger
  membership: Pick<Membership, 'onChange' | 'members'>
  logs: Pick<LogReader, 'subscribe'>
  recorder: EventRecorder
  audienceOf: (project: string) => Audience
  external: ExternalHosts
}

/**
 * Interval between evaluations. A timer is needed because an alert fires once its problem has lasted long enough, even if nothing else
 * changes.
 */
const EVALUATE_MS = 5_000
const LOG_FILTER = { level: 'WARNING' } as const
const STATE = 'alerts/state'

/** The coordinator's alerting component. A problem that persists is recorded on the timeline and reported to every notification target. */
export class ClusterAlerts implements AlertsApi, Component {
  readonly name = 'alerts'
  readonly #needs: AlertsNeeds
  readonly #origin: AlertOrigin
  readonly #log: Logger
  readonly #outbox: Outbox
  readonly #problems: ClusterProblems
  readonly #silences: Silences
  readonly #targets: StoredTargets
  readonly #projectTargets: StoredTargets
  readonly #lost = new LostMachines()
  readonly #stopped = new AbortController()
  readonly #listeners = new Listeners()
  #machine = new AlertMachine([], 0)
  #timer: Timer | undefined
  #unsubscribe = (): void => {}
  #following: Promise<void> = Promise.resolve()
  #storing: Promise<unknown> = Promise.resolve()
  #isFailing = false

  constructor(needs: AlertsNeeds, origin: AlertOrigin) {
    this.#needs = needs
    this.#origin = origin
    this.#log = needs.log.child('Alerts')
    this.#problems = needs.problems
    this.#silences = new Silences(needs)
    this.#outbox = new Outbox({ ...needs, log: this.#log, onChange: () => this.#notifyListeners() })
    this.#targets = new StoredTargets(needs)
    // A project's receiver must not get requests with the signature that the cluster's receivers trust.
    this.#projectTargets = new StoredTargets({ ...needs, senders: [], webhookSecret: undefined }, PROJECT_TARGETS_KEY)
  }

  get #senders(): AlertSender[] {
    return [...this.#targets.senders, ...this.#projectTargets.senders]
  }

  async start(_signal: AbortSignal): Promise<void> {
    const { store, clock, membership, logs } = this.#needs
    this.#machine = new AlertMachine((await getJson<Alert[]>(store, STATE)) ?? [], clock.wallMs())
    await this.#silences.load()
    await this.#problems.load()
    await this.#targets.load()
    await this.#projectTargets.load()
    await this.#outbox.start(this.#senders)
    this.#problems.addSource(() => this.#outbox.findings())
    this.#following = followLog({ clock, log: this.#log, logs }, LOG_FILTER, {
      signal: this.#stopped.signal,
      onLine: (line) => this.#problems.count(line),
    })
    this.#timer = clock.every(EVALUATE_MS, () => this.#evaluate())
    // A node's record changes whenever one of its services does. An evaluation covers every service, so such changes wait for the timer.
    this.#unsubscribe = membership.onChange(({ member, previous, isRemoved }) => {
      if (member.status !== previous || isRemoved) this.#evaluate()
    })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    this.#unsubscribe()
    this.#stopped.abort()
    await this.#following
    await this.#storing.catch(() => {})
    await this.#outbox.stop()
  }

  list(audience?: Audience): AlertsWire {
    const nowMs = this.#needs.clock.wallMs()
    const active = this.#silences.active(nowMs)
    const alerts = this.#machine.fired
      .flatMap((alert) => (audience ? (seenBy(audience, alert, alert.effects) ?? []) : alert))
      .sort(firingFirst)
      .map((alert) => alertWire(alert, active, nowMs))
    const silences = this.#silences.held(nowMs).map(silenceWire)
    const targets = this.#outbox.targets()
    if (!audience) {
      const past = pastProblemsWire(this.#problems.history())
      return { alerts, silences, targets, ...(past.length > 0 && { past_problems: past }) }
    }

    return audience.hide({
      alerts,
      silences: silences.filter(({ service, alert_id: id }) =>
        service === undefined ? alerts.some((alert) => alert.id === id) : audience.hasService(service),
      ),
      targets: targets.filter(({ project }) => project !== undefined && audience.hasProject(project)),
      hides_targets: true,
    })
  }

  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  async acknowledge(id: string, by: string, note: string | undefined): Promise<boolean> {
    const { clock, recorder } = this.#needs
    if (!this.#machine.acknowledge(id, by, clock.wallMs(), note)) return false
    this.#notifyListeners()
    await this.#store([])
    const alert = this.#machine.alerts.find((one) => one.id === id)
    const title = `${displayName(by)} acknowledged: ${alert?.title ?? id}`
    recorder.record({
      timeMs: clock.wallMs(),
      kind: 'alert',
      type: 'alert-acknowledged',
      severity: 'info',
      title,
      detail: note,
      nodeId: alert?.nodeId,
      service: alert?.service,
    })
    return true
  }

  limitUses(): LimitUse[] {
    return [this.#projectTargets.limitUse(), this.#silences.limitUse()]
  }

  async silence(request: SilenceRequest, by: string): Promise<SilenceWire> {
    const silence = await this.#silences.add(request, by)
    this.#notifyListeners()
    this.#evaluate()
    return silenceWire(silence)
  }

  async endSilence(id: string): Promise<boolean> {
    if (!(await this.#silences.end(id))) return false
    this.#notifyListeners()
    this.#evaluate()
    return true
  }

  async addTarget(request: Parameters<AlertsApi['addTarget']>[0]): Promise<AlertTargetWire> {
    // Each delivery is checked too. A name that does not resolve yet is left to that.
    if (request.isExternal)
      await this.#needs.external.addressOf(new URL(request.url).hostname).catch((error: unknown) => {
        if (error instanceof RpcError) throw error
      })
    const { name } = await (request.project === undefined ? this.#targets : this.#projectTargets).add(request)
    await this.#outbox.setSenders(this.#senders)
    return this.#outbox.targets().find((target) => target.name === name) ?? { name, waiting: 0, lost: 0 }
  }

  async removeTarget(name: string): Promise<boolean> {
    if (!(await this.#targets.remove(name)) && !(await this.#projectTargets.remove(name))) return false
    await this.#outbox.setSenders(this.#senders)
    return true
  }

  async test(targets: readonly string[], signal: AbortSignal): Promise<AlertTest> {
    const { clock } = this.#needs
    const chosen = this.#senders.filter(({ name }) => targets.includes(name))
    const nowMs = clock.wallMs()
    const condition = {
      id: 'test/alert',
      rule: 'test',
      severity: 'info',
      title: 'Test alert',
      detail: 'A user requested this test. No action is needed.',
      sinceMs: nowMs,
    } as const
    const message = alertMessage('test', condition, { ...this.#origin, delivery: this.#delivery(), nowMs })
    const ended = AbortSignal.any([signal, this.#stopped.signal])
    const results = await Promise.all(
      chosen.map(async (sender) => {
        const beganMs = clock.nowMs()
        const failure = await attempt(clock, sender, message, ended)
        if (!ended.aborted) this.#outbox.noteTest(sender.name, failure?.reason)
        return {
          target: sender.name,
          sent: failure === undefined,
          duration_ms: Math.round(clock.nowMs() - beganMs),
          ...(failure && { failure: failure.reason }),
        }
      }),
    )
    return { results }
  }

  #evaluate(): void {
    const nowMs = this.#needs.clock.wallMs()
    const hasNewAbsences = this.#problems.trackAbsences()
    // Previews run unfinished code, so their failures raise no alerts.
    const { all: listed, effects } = this.#problems.list()
    const all = listed.filter((each) => !each.is_of_preview)
    const members = this.#needs.membership.members()
    const firing = new Set(this.#machine.alerts.flatMap(({ id, state }) => (state === 'firing' ? id : [])))
    const problems = this.#lost
      .merge(all, { nowMs, members, firing, deployed: () => this.#problems.deployed() })
      .filter((problem) => raisesAlert(problem) && (firing.has(problem.id) || !repeatsItsCause(problem)))
    const alive = members.filter(({ status }) => status === 'alive')
    const disproved = new Set(alive.map(({ record }) => `node/${record.nodeId}`))
    const { isChanged, notices, effectChanges } = this.#machine.step(
      nowMs,
      problems.map((problem) => ({ ...conditionOf(problem), effects: problem.effects ?? effects?.get(problem.id) })),
      this.#silences.active(nowMs),
      disproved,
    )
    const hasNewHistory = this.#problems.takeHistoryChange()
    if (!isChanged && !hasNewAbsences && !hasNewHistory) return
    this.#notifyListeners()
    for (const notice of notices) this.#record(notice)
    // If the write fails, the in-memory state is still correct and is written again on the next change.
    this.#store(notices, effectChanges).then(
      () => (this.#isFailing = false),
      (error: unknown) => {
        if (!this.#isFailing) this.#log.error('Failed to store alerts', { reason: messageOf(error) })
        this.#isFailing = true
      },
    )
  }

  /**
   * Stores the notifications before the alert state, so that a crash between the two writes causes duplicate notifications rather than lost
   * ones. The notifications are then sent, even if storing them failed.
   */
  #store(notices: readonly AlertNotice[], effectChanges: readonly EffectChange[] = []): Promise<void> {
    const { clock, store } = this.#needs
    const toMessage = ({ type, alert }: AlertNotice): AlertMessage =>
      alertMessage(type, alert, { ...this.#origin, delivery: this.#delivery(), nowMs: clock.wallMs() })
    const { steps, send } = this.#outbox.prepare(notices.map(toMessage), (project) =>
      notices.length + effectChanges.length === 0
        ? []
        : noticesFor(
            this.#needs.audienceOf(project),
            notices,
            effectChanges,
            this.#silences.active(clock.wallMs()),
          ).map(toMessage),
    )
    const { fired } = this.#machine
    const storing = this.#storing
      .catch(() => {})
      .then(() =>
        transactSteps(store, [
          ...steps,
          { operations: [{ type: 'put', key: STATE, value: jsonValue(fired) }, ...this.#problems.toStore()] },
        ]),
      )
      .finally(send)
    this.#storing = storing
    return storing.then(() => {})
  }

  #notifyListeners(): void {
    this.#listeners.emit()
  }

  #record({ type, alert }: AlertNotice): void {
    if (type === 'reminder') return
    const { title, detail, nodeId, service, severity } = alert
    const isOver = type === 'resolved'
    this.#needs.recorder.record({
      timeMs: this.#needs.clock.wallMs(),
      kind: 'alert',
      type: isOver ? 'alert-resolved' : 'alert-fired',
      severity: isOver ? 'info' : severity,
      title: isOver ? `Resolved: ${title}` : title,
      detail: isOver ? undefined : detail,
      nodeId,
      service,
    })
  }

  #delivery(): string {
    return Buffer.from(this.#needs.random.bytes(12)).toString('hex')
  }
}

/**
 * A suspect node raises no alert, because it either recovers or is declared dead within seconds. Neither does a host that is down because of
 * another problem, so that one failed gateway does not raise an alert for every host.
 */
function raisesAlert({ severity, cause, subject, caused_by: explanation }: Problem): boolean {
  if (severity === 'info' || cause === 'node-suspect') return false
  return subject.kind !== 'host' || cause === 'requests-failing' || explanation === undefined
}

/** The alert about a failing service or route already quotes the error. */
function repeatsItsCause({ id, caused_by: explanation }: Problem): boolean {
  return id.startsWith('logs/service/') && explanation !== undefined
}

function conditionOf(problem: Problem): Condition {
  const { id, cause, severity, title, brief, detail, node_id: nodeId, service, host, remedy, parts, since } = problem
  return { id, cause, severity, title, brief, detail, nodeId, service, host, remedy, parts, sinceMs: Date.parse(since) }
}
