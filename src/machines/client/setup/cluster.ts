import type { ApiResult, ApiRoute, ApiCoordinators } from '../../../api/types.ts'
import { CliError, codeOf, type ErrorCode } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import type { RouteArguments } from '../../../client/session/api-client.ts'
import { type Access, LeaderFinder } from '../../../client/session/leader-finder.ts'
import type { OperatorCredential } from '../../../client/session/sign-in/credential-file.ts'
import { withinLimit } from '../../../client/session/within-limit.ts'
import type { DataSafety } from '../../contract/data-safety.ts'

/** The parts of a cluster's state that decide what setup does. */
export interface SetupClusterState {
  /** The release that the leader runs. */
  version: string
  nodes: readonly { id: string; address: string; isAlive: boolean }[]
  coordinators: readonly Pick<ApiCoordinators['coordinators'][number], 'node_id' | 'state'>[]
  gateways: readonly string[]
  users: readonly string[]
  defaultDomain?: string | undefined
  defaultBackups: Pick<ApiResult<'GET /api/default-backups'>, 'settings' | 'is_automatic'>
  /** Undefined if the release cannot say whether data is safe. */
  data?: readonly DataSafety[] | undefined
}

const TOKEN_TTL_S = 2 * 3_600
const POLL_MS = 500
const SETTLE_MS_MAX = 90_000
/** Time limit for adding or removing coordinators. */
export const CHANGE_MS_MAX = 5 * 60_000
const RETRY_MS = 1_000
/** Covers a node's start and an election. */
const OUTAGE_MS_MAX = 60_000
/** Every request of setup can be repeated, so it waits these out. */
const OUTAGES: ReadonlySet<ErrorCode | undefined> = new Set([
  'P2P_CLI_UNREACHABLE',
  'P2P_CLUSTER_NO_LEADER',
  'P2P_HTTP_COORDINATOR_ONLY',
  'P2P_HTTP_STARTING',
  'P2P_HTTP_STOPPING',
  'P2P_STORAGE_OUTCOME_UNKNOWN',
] as const)

/** Calls a cluster's API with a coordinator's operator credential, which stays in memory. */
export class Cluster {
  readonly id: string
  readonly url: string
  readonly caCertificate: string
  readonly #cli: CliContext
  readonly #credential: string
  readonly #finder: LeaderFinder
  #accessToken: string | undefined

  constructor(cli: CliContext, url: string, operator: OperatorCredential) {
    this.id = operator.cluster
    this.url = url
    this.caCertificate = operator.ca_certificate
    this.#cli = cli
    this.#credential = operator.credential
    this.#finder = new LeaderFinder(cli, { url, storesNothing: true })
  }

  async call<Route extends ApiRoute>(route: Route, ...options: RouteArguments<Route>): Promise<ApiResult<Route>> {
    const cli = this.#cli
    let limitMs: number | undefined
    for (;;) {
      try {
        return await withinLimit(cli, async () => this.#finder.call(await this.#access(), route, ...options))
      } catch (error) {
        limitMs ??= cli.wallMs() + OUTAGE_MS_MAX
        if (!OUTAGES.has(codeOf(error)) || cli.wallMs() > limitMs) throw error
        await cli.pause(RETRY_MS, new AbortController().signal)
      }
    }
  }

  async nodes(): Promise<SetupClusterState['nodes']> {
    const { nodes } = await this.call('GET /cluster/nodes')
    return nodes.map(({ node_id: id, address, status }) => ({ id, address, isAlive: status === 'alive' }))
  }

  /** Also lets its singletons start elsewhere. A refusal of that means that it has none, and `p2p why` explains any other. */
  async removeNode(id: string): Promise<void> {
    await this.call('DELETE /api/nodes/{id}', { params: { id }, timeoutMs: CHANGE_MS_MAX })
    const body = { jsonrpc: '2.0', id: 1, method: 'orchestrator/confirm_node_lost', params: { node_id: id } }
    await this.call('POST /rpc', { body }).catch(() => {})
  }

  async view(): Promise<SetupClusterState> {
    return {
      users: (await this.call('GET /api/users')).users.map(({ name }) => name),
      version: (await this.call('GET /api/status')).version,
      nodes: await this.nodes(),
      coordinators: (await this.call('GET /api/coordinators')).coordinators,
      gateways: (await this.call('GET /api/gateways')).gateways.map(({ node_id: id }) => id),
      defaultDomain: (await this.call('GET /api/hosts')).default_domain,
      defaultBackups: await this.call('GET /api/default-backups'),
      data: await this.dataSafety(),
    }
  }

  async dataSafety(): Promise<DataSafety[]> {
    return (await this.call('GET /api/data-safety')).data
  }

  async #access(): Promise<Access> {
    const { caCertificate } = this
    const body = { credential: this.#credential, ttl_s: TOKEN_TTL_S }
    this.#accessToken ??= (
      await this.#finder.call({ caCertificate, accessToken: undefined }, 'POST /auth/token', { body })
    ).access_token
    return { caCertificate, accessToken: this.#accessToken }
  }
}

/** @param obstacle returns what is still wrong, which becomes the error if it lasts */
export async function waitFor(
  cli: CliContext,
  obstacle: () => Promise<string | undefined>,
  timeoutMs = SETTLE_MS_MAX,
): Promise<void> {
  const limitMs = cli.wallMs() + timeoutMs
  for (let text = await obstacle(); text !== undefined; text = await obstacle()) {
    if (cli.wallMs() > limitMs) throw new CliError('P2P_CLI_TOOL_FAILED', text)
    await cli.pause(POLL_MS, new AbortController().signal)
  }
}
