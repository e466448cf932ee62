import { CliError, codeOf, messageOf, P2PError } from '../../../base/errors.ts'
import { spanText } from '../../../base/text/relative-time.ts'
import { DAY_MS } from '../../../base/time.ts'
import type { CliContext } from '../../../client/context.ts'
import { plain } from '../../../client/terminal/style.ts'
import { callMethod } from '../../../client/session/call-method.ts'
import type { Session } from '../../../client/session/connect.ts'
import { followOperation } from '../../../client/session/follow/follow-operation.ts'
import type { SshConnection } from '../setup/ssh.ts'
import { type ClusterState, lastingObstacle, obstaclesIn, onlyOn, readState, workOn } from './cluster-state.ts'

/** Stays within the default rate limit. */
const POLL_MS = 1_500
/** A node's first reports may be older than its new plan, so one healthy answer is not enough. */
const HEALTHY_POLLS_MIN = 3
const PROGRESS_MS = 20_000

export interface RebootTarget {
  nodeId: string
  bootId: string
  connection: Pick<SshConnection, 'destination' | 'step' | 'close'>
  /** Set for the only node or gateway. It is not drained, because that would only lengthen the outage. */
  isIndispensable: boolean
  wasDrained: boolean
  /** The services whose pause the user has accepted. */
  pauses: readonly string[]
}

interface RebootNeeds {
  cli: CliContext
  session: Session
  signal: AbortSignal
}

interface RebootOptions {
  target: RebootTarget
  /** The cluster before the first reboot. */
  before: ClusterState
  timeoutMs: number
  updateDocker?: boolean | undefined
}

/** Drains one node, reboots its machine, and waits until the cluster has recovered. */
export class MachineReboot {
  readonly nodeId: string
  /** Whether it has a drain to undo. */
  isDrained = false
  hasRebooted = false
  readonly #needs: RebootNeeds
  readonly #options: RebootOptions

  constructor(needs: RebootNeeds, options: RebootOptions) {
    this.nodeId = options.target.nodeId
    this.#needs = needs
    this.#options = options
  }

  async run(): Promise<void> {
    const { nodeId } = this
    const { session } = this.#needs
    const { target, before } = this.#options
    try {
      await this.#empty()
      if (this.#options.updateDocker) await this.#updateDocker()
      await this.#reboot()
    } catch (error) {
      await this.#undrain().catch(() => {})
      throw error
    }
    const advice = `Check its console, and "journalctl -u p2p" there. If the machine is lost, run p2p setup again with an empty machine and --replace ${nodeId}`
    await this.#waitFor(`${nodeId} has not returned from its reboot`, { advice }, async () => {
      const info = await callMethod(session, { method: 'system/get_system_info', node: nodeId, timeoutMs: 5_000 })
      if ((info as { boot_id?: string }).boot_id === target.bootId) return 'It has not shut down'
      await this.#undrain()
      return undefined
    })
    this.#say('Back online')
    await this.#waitForCluster(`The cluster has not recovered from the reboot of ${nodeId}`, before, HEALTHY_POLLS_MIN)
    this.#say('The cluster has recovered')
  }

  async #empty(): Promise<void> {
    const { nodeId } = this
    const { cli, session, signal } = this.#needs
    const { target, before } = this.#options
    // The drain would wait for jobs too, but with its gateway closed.
    await this.#waitFor(`${nodeId} has not finished its work`, { timeoutMs: DAY_MS }, () => workOn(session, nodeId))
    if (!target.isIndispensable) {
      this.#say('Moving the services without data away')
      const request = { params: { id: nodeId }, query: { keep_data: 'true' as const } }
      const { operation } = await session.call('POST /api/nodes/{id}/drain', request)
      this.isDrained = !target.wasDrained
      const result = operation && (await followOperation(cli, session, operation, { isQuiet: true }))
      signal.throwIfAborted()
      const state = await readState(session)
      if (result?.cancelled_by || !state.nodes.some(({ node_id: id, drain }) => id === nodeId && drain))
        throw failure(`The drain of ${nodeId} was cancelled. See: p2p operations`)
      const [stuck] = onlyOn(state, nodeId).filter((service) => !target.pauses.includes(service))
      if (stuck !== undefined)
        throw failure(
          `${stuck} did not start on another node, so rebooting ${nodeId} would stop it. See: p2p why ${stuck}`,
        )
    }
    await this.#waitFor(`${nodeId} has not left DNS`, {}, async () => {
      const { gateways: now } = await session.call('GET /api/gateways')
      return now.find(({ node_id: id }) => id === nodeId)?.withdrawal
    })
    // Another machine may have failed meanwhile.
    const gateways = before.gateways.filter(({ node_id: id }) => id !== nodeId)
    await this.#waitForCluster(`The cluster cannot spare ${nodeId}`, { ...before, gateways, deployments: [] }, 1)
  }

  async #waitForCluster(problem: string, before: ClusterState, polls: number): Promise<void> {
    let lasting: string | undefined
    await this.#waitFor(problem, { polls }, async () => {
      const now = await readState(this.#needs.session)
      lasting = lastingObstacle(now)
      return lasting === undefined ? obstaclesIn(now, before)[0] : undefined
    })
    if (lasting !== undefined) throw failure(`${problem}. ${lasting}`)
  }

  /** Ubuntu's package leaves the old daemon running, and a restart leaves the old AppArmor profile loaded. The reboot replaces both. */
  async #updateDocker(): Promise<void> {
    const { connection, bootId } = this.#options.target
    this.#needs.signal.throwIfAborted()
    await connection.step('update_docker', { boot_id: bootId }, (text) => this.#say(text))
  }

  async #reboot(): Promise<void> {
    const { connection, bootId } = this.#options.target
    this.#needs.signal.throwIfAborted()
    let hasBegun = false
    const onProgress = (text: string): void => {
      hasBegun = true
      this.#say(text)
    }
    await connection.step('reboot_machine', { boot_id: bootId }, onProgress).catch((error: unknown) => {
      // The shutdown may close the connection.
      if (!hasBegun || codeOf(error) !== 'P2P_CLI_UNREACHABLE') throw error
    })
    this.hasRebooted = true
    await connection.close()
  }

  async #undrain(): Promise<void> {
    if (this.isDrained) await this.#needs.session.call('POST /api/nodes/{id}/undrain', { params: { id: this.nodeId } })
    this.isDrained = false
  }

  /** @param obstacle returns what is still wrong. A failed request counts as such, because the coordinator may be the one that reboots */
  async #waitFor(
    problem: string,
    { advice = '', polls = 1, timeoutMs = this.#options.timeoutMs },
    obstacle: () => Promise<string | undefined>,
  ): Promise<void> {
    const { cli, signal } = this.#needs
    const startedMs = cli.wallMs()
    for (let clearPolls = 0, shownMs = startedMs; ; await cli.pause(POLL_MS, signal)) {
      signal.throwIfAborted()
      const text = await obstacle().catch((error: unknown) => {
        if (error instanceof P2PError) return messageOf(error)
        throw error
      })
      clearPolls = text === undefined ? clearPolls + 1 : 0
      if (clearPolls >= polls) return
      if (text === undefined) continue
      if (cli.wallMs() - startedMs > timeoutMs)
        throw failure(`${problem} within ${spanText(timeoutMs)}. ${text}${advice && `. ${advice}`}`)
      if (cli.wallMs() - shownMs < PROGRESS_MS) continue
      shownMs = cli.wallMs()
      this.#say(advice ? 'Waiting for it to return' : `Waiting: ${text}`)
    }
  }

  #say(text: string): void {
    this.#needs.cli.stderr.write(`${plain(`${this.nodeId}: ${text}`)}\n`)
  }
}

function failure(message: string): CliError {
  return new CliError('P2P_CLI_TOOL_FAILED', plain(message))
}
