import type { Membership } from '../../base/cluster/member.ts'
import { codeOf, messageOf } from '../../base/errors.ts'
import type { Clock } from '../../base/time.ts'
import { type AttemptEnd, bytesInMessage, bytesOfEntry } from '../../service/index.ts'
import { inBatches, readContents, type TaskContent } from '../store/task-rows.ts'
import type { TaskStore } from '../store/task-store.ts'
import { DAMAGED, type QueuedTask, type TaskRequest } from '../task.ts'
import { refusal } from './attempt-outcome.ts'
import type { Assigned, Attempts } from './attempts.ts'
import type { Submit } from './command.ts'
import type { Lane, ReadyTasks } from './ready-tasks.ts'
import type { RunnerLink } from './runner-link.ts'
import { lists, type Runners } from './runners.ts'

/** What is left of a message between nodes, after the rest of a start. */
const CONTENT_BYTES_MAX = 8 * 1024 ** 2 - 256 * 1024

/** What a task's store allows it. */
export interface TaskRights {
  isToSibling: boolean
  /** See `AttemptStart.isForeign`. */
  isForeign?: boolean
  /** Set if the store decides whose task it is, rather than the task. */
  projectId?: string
}

export interface TaskStarterNeeds {
  clock: Clock
  membership: Pick<Membership, 'get'>
  store: TaskStore
  ready: ReadyTasks
  attempts: Attempts
  runners: Runners
  submit: Submit
  /** Checks a task before each attempt. @throws {RpcError} P2P_RPC_ACCESS_DENIED */
  admit: (request: TaskRequest) => TaskRights
  /** Called when the store has failed. */
  fail: (error: unknown) => void
}

interface Starting {
  attempt: Assigned
  task: QueuedTask
  request: TaskRequest
  rights: TaskRights
  session: number
}

/** Gives ready tasks to the nodes that have offered a place for them. */
export class TaskStarter {
  /** While it is set, nothing starts. */
  isPaused = false
  readonly #needs: TaskStarterNeeds

  constructor(needs: TaskStarterNeeds) {
    this.#needs = needs
  }

  startAll(): void {
    const { ready, runners } = this.#needs
    if (this.isPaused || ready.size === 0) return

    const unread: Starting[] = []
    for (const lane of ready.lanes()) {
      if (lane.buffer.length > 0) runners.want(lane.method)
      if (runners.unheard.size > 0) continue

      for (let starting = this.#next(lane); starting; starting = this.#next(lane)) {
        const { params, hasHistory } = starting.task
        if (params === undefined || hasHistory) unread.push(starting)
        else this.#send(starting, { params, history: [] })
      }
    }

    for (const batch of inBatches(unread, ({ task }) => task.bytes)) this.#readAndSend(batch).catch(this.#needs.fail)
    runners.keepAlive()
  }

  /** Takes a place for a lane's first task. Tasks that may not run are refused on the way. */
  #next(lane: Lane): Starting | undefined {
    const { clock, ready, attempts, admit } = this.#needs
    for (let task = lane.buffer[0]; task; task = lane.buffer[0]) {
      const { request } = task
      const anywhere = this.#leastBusy(lane.method)
      if (!anywhere) return undefined

      let link = anywhere
      let verdict: TaskRights | AttemptEnd
      try {
        verdict = request ? admit(request) : refusal(DAMAGED, true)
      } catch (error) {
        verdict = refusal(messageOf(error), true, codeOf(error))
      }
      if (task.status.isCancelled) verdict = { type: 'returned' }

      if (request && 'isToSibling' in verdict && !verdict.isToSibling && link.offers.get(lane.method)?.isPrivate) {
        const beside = this.#besideCaller(request)
        const free = beside.find((each) => each.freePlaces(lane.method) > 0)
        if (!free && beside.length > 0) return undefined

        if (free) link = free
        else
          verdict = refusal(
            `${lane.method} is not public, and its service runs on other nodes. Give the method "public: true"`,
            false,
          )
      }

      const attempt = attempts.assign(ready.shift(lane), link, clock.wallMs())
      if ('type' in verdict) this.#refuse(attempt, verdict)
      else return { attempt, task, request: request as TaskRequest, rights: verdict, session: link.session }
    }
    return undefined
  }

  #leastBusy(method: string): RunnerLink | undefined {
    let best: RunnerLink | undefined
    for (const link of this.#needs.runners.links())
      if (link.freePlaces(method) > 0 && (!best || link.usedPlaces(method) < best.usedPlaces(method))) best = link
    return best
  }

  /** Outside its project, a private method can be called only on its own node. */
  #besideCaller({ method, service, nodeId }: TaskRequest): RunnerLink[] {
    const { runners, membership } = this.#needs
    const offering = [...runners.links()].filter((link) => link.offers.get(method)?.places !== undefined)
    return offering.filter((link) => link.nodeId === nodeId || lists(membership.get(link.nodeId), service))
  }

  async #readAndSend(batch: readonly Starting[]): Promise<void> {
    const ids = batch.map(({ task }) => task.id)
    const contents = await readContents(this.#needs.store, ids)
    for (const starting of batch) {
      const { attempt, task, session } = starting
      // A new session finds that the runner lacks the attempt.
      if (attempt.link.session !== session) continue

      if (!attempt.task || task.status.isCancelled) this.#refuse(attempt, { type: 'returned' })
      else this.#send(starting, contents.get(task.id) ?? { params: undefined, history: undefined })
    }
  }

  #send({ attempt, task, request, rights }: Starting, content: Pick<TaskContent, 'params' | 'history'>): void {
    const { params } = content
    const history = content.history?.filter(({ kind }) => kind !== 'attempt')
    if (params === undefined || !history) return this.#refuse(attempt, refusal(DAMAGED, true))
    if (history.reduce((sum, entry) => sum + bytesOfEntry(entry), bytesInMessage(params)) > CONTENT_BYTES_MAX)
      return this.#refuse(
        attempt,
        refusal('Its parameters and saved values are too large to be sent to an instance', true),
      )

    const { runs = 0, attempts = 0, waits = [], suspicion } = task.status
    attempt.link.start(
      {
        token: attempt.token,
        task: task.id,
        method: task.method,
        runs,
        signals: attempt.signals,
        request: { ...request, isToSibling: rights.isToSibling, projectId: rights.projectId ?? request.projectId },
        params,
        attempt: attempts + 1,
        history,
        waits,
        nowMs: attempt.startedMs,
        isForeign: rights.isForeign,
        suspicion,
      },
      () => (attempt.isDelivered = true),
    )
  }

  #refuse(attempt: Assigned, end: AttemptEnd): void {
    const { attempts, submit } = this.#needs
    submit({ ids: [attempt.id], apply: (_records, nowMs) => attempts.end(attempt, end, nowMs) }).catch(() => {})
  }
}
