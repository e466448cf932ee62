import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import type { ServiceHost } from '../../runtime/index.ts'
import {
  defineService,
  method,
  type ServiceDefinition,
  requireLeader,
  requireService,
  requireUser,
} from '../../service/index.ts'
import { UNUSED_DATA_ID, UNUSED_DIRECTORY } from '../../data/contract/unused-data.ts'
import { DATA_CHANGE_MS_MAX, DATA_LIST_MS_MAX } from '../../data/contract/time-limits.ts'
import type { ServiceData } from '../../data/index.ts'
import { SERVICE_NAME } from '../contract/deployment-schemas.ts'
import { INSTANCE_USAGE } from '../contract/limit-schemas.ts'
import type { PlanReport } from '../model.ts'
import type { SignedPlan } from '../signed-plan.ts'
import {
  COMMAND_INPUT,
  COMMAND_INPUT_ACK,
  COMMAND_EVENT,
  type CommandEvent,
  type DataDirection,
  SERVICE_COMMAND,
  type ServiceCommand,
} from '../contract/service-command.ts'
import type { DataMoves } from './data-moves.ts'
import type { CurrentPlan } from './current-plan.ts'
import type { NodeUnusedData } from './node-unused-data.ts'
import { DUMP_OPTIONS } from '../../databases/contract/database-schemas.ts'
import type { TransferOptions } from './data-transfers.ts'
import { RECHECK_RESULT, VISIT_MS_MAX, VISIT_REQUEST, VISIT_RESULT } from '../contract/page-schemas.ts'
import { CLUSTER_LIMITS } from '../../base/cluster/limits.ts'
import type { DataUsers } from './data-users.ts'
import type { NodeLeases } from './node-leases.ts'
import type { RunningCommands } from './running-command.ts'

/** Maximum number of concurrent user commands per node. */
const COMMANDS_MAX = 8
/** Idle timeout of a command's stream. While the command prints nothing, the node sends a heartbeat every few seconds. */
const COMMAND_IDLE_MS_MAX = 60_000
/** Maximum time that a user waits for a service to start or stop. The service's own timeouts may be longer. */
const CONTROL_TIMEOUT_MS = 60_000

export type ControlAction = 'start' | 'stop' | 'restart'

export interface AgentServiceNeeds {
  membership: Membership
  data: ServiceData
  engine?: { problem(): Promise<string | undefined> } | undefined
  plan: CurrentPlan
  users: DataUsers
  moves: DataMoves
  leases: NodeLeases
  running: RunningCommands
  load(): Promise<void>
  featureMethods: ServiceDefinition['methods']
  removeBuildCaches?: ((project: string) => Promise<void>) | undefined
  take(signed: SignedPlan): Promise<{ revision: number }>
  control(service: string, action: ControlAction, by: string): Promise<void>
  host: Pick<ServiceHost, 'measure' | 'reclaimMemory' | 'visitPages' | 'recheckPages'>
  unusedData: Pick<NodeUnusedData, 'list' | 'restore' | 'delete' | 'erase'>
  run(service: string, command: ServiceCommand, signal: AbortSignal): AsyncIterable<CommandEvent>
  /** Exports or imports a service's data, as a command whose output or input is the archive. */
  transfer(
    service: string,
    direction: DataDirection,
    signal: AbortSignal,
    options: TransferOptions,
  ): AsyncIterable<CommandEvent>
  report(): PlanReport
  isCoordinator(nodeId: NodeId): boolean
}

const NAMED = z.strictObject({ service_name: z.string().refine(isServiceName) })
/** Other nodes may call such a method too. Its handler then checks which of their services is calling. */
const FOR_ADMINS = { public: true, requiredRole: 'admin' } as const

/**
 * Creates the built-in service `deploy_agent`. Coordinators call it to send this node its plan, and users call it to control individual
 * services.
 */
export function createAgentService(needs: AgentServiceNeeds, options: { softwareVersion: string }): ServiceDefinition {
  const transferMethod = (direction: DataDirection) =>
    method({
      description: `Stops a service, ${direction}s its data as a tar archive and starts it again, or ${direction}s a database's dump`,
      ...FOR_ADMINS,
      stream: true,
      timeoutMs: COMMAND_IDLE_MS_MAX,
      concurrency: COMMANDS_MAX,
      queue: 0,
      params: NAMED.extend({ volume: z.string().max(255).optional(), dump: DUMP_OPTIONS.optional() }),
      item: COMMAND_EVENT,
      handler({ service_name: service, ...options }, call) {
        requireUser(call, `deploy_agent/${direction}_data`, (nodeId) => needs.isCoordinator(nodeId))
        return needs.transfer(service, direction, call.signal, options)
      },
    })
  // Users go through the coordinator, which knows where a stopped service has its data.
  const unusedDataMethod = (action: 'restore' | 'delete') =>
    method({
      description: `${action === 'restore' ? 'Restores' : 'Deletes'} an unused data directory of a service; called by the leader`,
      ...FOR_ADMINS,
      timeoutMs: DATA_CHANGE_MS_MAX,
      params: z.strictObject({ ...NAMED.shape, id: UNUSED_DATA_ID, is_pinned: z.boolean() }),
      result: z.object({}),
      async handler({ service_name: service, id, is_pinned: isPinned }, { caller }) {
        requireLeader(caller, `deploy_agent/${action}_copy`, 'orchestrator', needs.membership)
        await needs.unusedData[action](service, id, isPinned)
        return {}
      },
    })
  return defineService({
    name: 'deploy_agent',
    version: options.softwareVersion,
    description: 'Runs the services assigned to this node',
    initialize: () => needs.load(),
    methods: {
      take_plan: method({
        description: 'Accepts a new plan for this node; called by coordinators',
        ...FOR_ADMINS,
        params: z.strictObject({ plan: z.string(), signature: z.string(), chain: z.string() }),
        result: z.object({ revision: z.number() }),
        handler(signed, { caller }) {
          requireLeader(caller, 'deploy_agent/take_plan', 'orchestrator', needs.membership)
          return needs.take(signed)
        },
      }),
      renew_lease: method({
        description: "Renews a singleton's lease, if this node is one of its witnesses; called by the lease's holder",
        ...FOR_ADMINS,
        params: z.strictObject({ id: z.string().max(64) }),
        result: z.object({ is_renewed: z.boolean() }),
        handler({ id }, { caller }) {
          requireService(caller, 'deploy_agent/renew_lease', 'deploy_agent')
          return { is_renewed: needs.leases.grant(id, caller.nodeId) }
        },
      }),
      measure_data: method({
        description: "Returns the size of a service's data and the free disk space; called by coordinators",
        ...FOR_ADMINS,
        timeoutMs: CONTROL_TIMEOUT_MS,
        params: NAMED,
        result: z.object({ size_bytes: z.number(), free_bytes: z.number(), has_data: z.boolean() }),
        async handler({ service_name: service }, { caller }) {
          requireService(caller, 'deploy_agent/measure_data', 'orchestrator', 'coordinator')
          const { sizeBytes, freeBytes, hasData } = await needs.data.measure(service)
          return { size_bytes: sizeBytes, free_bytes: freeBytes, has_data: hasData }
        },
      }),
      measure_instances: method({
        description: 'Returns the memory and CPU that the instances of some services use; called by coordinators',
        ...FOR_ADMINS,
        timeoutMs: CONTROL_TIMEOUT_MS,
        params: z.strictObject({ services: z.array(NAMED.shape.service_name).max(CLUSTER_LIMITS.services.max) }),
        result: INSTANCE_USAGE,
        async handler({ services }, { caller }) {
          requireService(caller, 'deploy_agent/measure_instances', 'orchestrator', 'coordinator')
          const instances: z.infer<typeof INSTANCE_USAGE>['instances'] = []
          for (const service of services)
            for (const { id, memoryBytes, cpuPercent } of await needs.host.measure(service))
              instances.push({ service, id, memory_bytes: memoryBytes, cpu_percent: cpuPercent })
          return { instances }
        },
      }),
      reclaim_memory: method({
        description: 'Restarts an instance whose project is over its memory limit; called by the leader',
        ...FOR_ADMINS,
        timeoutMs: CONTROL_TIMEOUT_MS,
        params: z.strictObject({ id: z.string().max(128), reason: z.string().max(500) }),
        result: z.object({}),
        async handler({ id, reason }, { caller }) {
          requireLeader(caller, 'deploy_agent/reclaim_memory', 'orchestrator', needs.membership)
          needs.host.reclaimMemory(id, reason)
          return {}
        },
      }),
      list_copies: method({
        description: 'Lists the service data on this node that is not in use; called by coordinators',
        ...FOR_ADMINS,
        timeoutMs: DATA_LIST_MS_MAX,
        params: NAMED.partial().extend({ pinned: z.array(z.string()) }),
        result: z.object({ copies: z.array(UNUSED_DIRECTORY) }),
        async handler({ service_name: service, pinned }, { caller }) {
          requireService(caller, 'deploy_agent/list_copies', 'orchestrator', 'coordinator')
          return { copies: await needs.unusedData.list(service, pinned) }
        },
      }),
      restore_copy: unusedDataMethod('restore'),
      delete_copy: unusedDataMethod('delete'),
      erase_project: method({
        description: 'Deletes the data and the build caches of a deleted project or preview; called by the leader',
        ...FOR_ADMINS,
        timeoutMs: DATA_CHANGE_MS_MAX,
        params: z.strictObject({ project: SERVICE_NAME, directories: z.array(SERVICE_NAME) }),
        result: z.object({}),
        async handler({ project, directories }, { caller }) {
          requireLeader(caller, 'deploy_agent/erase_project', 'orchestrator', needs.membership)
          for (const directory of directories) await needs.unusedData.erase(directory)
          await needs.removeBuildCaches?.(project)
          return {}
        },
      }),
      check_engine: method({
        description: "Returns why this node's container engine does not respond, if it has one; called by coordinators",
        ...FOR_ADMINS,
        params: z.strictObject({}),
        result: z.object({ problem: z.string().nullable() }),
        async handler(_params, { caller }) {
          requireService(caller, 'deploy_agent/check_engine', 'orchestrator', 'coordinator')
          return { problem: (await needs.engine?.problem()) ?? null }
        },
      }),
      visit_pages: method({
        description: 'Visits pages of a service that runs on this node; called by the leader',
        ...FOR_ADMINS,
        timeoutMs: VISIT_MS_MAX,
        params: VISIT_REQUEST,
        result: VISIT_RESULT,
        async handler(request, { caller, signal }) {
          requireLeader(caller, 'deploy_agent/visit_pages', 'orchestrator', needs.membership)
          return { pages: await needs.host.visitPages(request, signal) }
        },
      }),
      recheck_pages: method({
        description: "Discards the results of a service's page check, and repeats it; called by the leader",
        ...FOR_ADMINS,
        params: NAMED,
        result: RECHECK_RESULT,
        handler({ service_name: service }, { caller }) {
          requireLeader(caller, 'deploy_agent/recheck_pages', 'orchestrator', needs.membership)
          return { rechecks: needs.host.recheckPages(service) }
        },
      }),
      ...needs.featureMethods,
      read_ahead: method({
        description:
          'Streams a first pass of the data of a service that is being moved and still runs; called by the target node',
        ...FOR_ADMINS,
        stream: true,
        timeoutMs: CONTROL_TIMEOUT_MS,
        params: NAMED,
        handler({ service_name: directory }, { caller }) {
          requireService(caller, 'deploy_agent/read_ahead', 'deploy_agent')
          return needs.moves.sendAhead(needs.users.of(directory)[0], { directory, to: caller.nodeId })
        },
      }),
      read_files: method({
        description:
          'Streams the data of a service that is being moved, starting at a given position; called by the target node',
        ...FOR_ADMINS,
        stream: true,
        timeoutMs: CONTROL_TIMEOUT_MS,
        params: z.strictObject({
          ...NAMED.shape,
          entries: z.int().min(0),
          offset: z.int().min(0),
          ahead: z.array(NAMED.shape.service_name).max(256).optional(),
        }),
        handler({ service_name: directory, ...request }, { caller, signal }) {
          requireService(caller, 'deploy_agent/read_files', 'deploy_agent')
          return needs.moves.send(needs.users.of(directory)[0], { ...request, directory, to: caller.nodeId }, signal)
        },
      }),
      export_data: transferMethod('export'),
      import_data: transferMethod('import'),
      get_plan: method({
        description: "Returns this node's current signed plan; called by a coordinator that has lost its state",
        ...FOR_ADMINS,
        params: z.strictObject({}),
        result: z.object({
          signed: z.object({ plan: z.string(), signature: z.string(), chain: z.string() }).nullable(),
        }),
        handler(_params, { caller }) {
          requireService(caller, 'deploy_agent/get_plan', 'orchestrator', 'coordinator')
          return { signed: needs.plan.signed ?? null }
        },
      }),
      get_agent_status: method({
        description: "Returns this node's current plan, its progress and the number of rejected plans",
        public: true,
        requiredRole: 'viewer',
        params: z.strictObject({}),
        handler: () => ({ report: needs.report(), rejected_plans: { ...needs.plan.rejected } }),
      }),
      run_command: method({
        description:
          'Runs a command with the directory, configuration, secrets and permissions of a service on this node',
        public: true,
        requiredRole: 'operator',
        stream: true,
        timeoutMs: COMMAND_IDLE_MS_MAX,
        concurrency: COMMANDS_MAX,
        queue: 0,
        params: SERVICE_COMMAND.extend({ service_name: z.string().min(1).max(63) }),
        item: COMMAND_EVENT,
        handler({ service_name: service, ...command }, call) {
          requireUser(call, 'deploy_agent/run_command', (nodeId) => needs.isCoordinator(nodeId))
          return needs.run(service, command, call.signal)
        },
      }),
      give_command_input: method({
        description: 'Sends standard input or a signal to a command running on this node',
        public: true,
        // The command itself is recorded in the audit log; its input is not.
        requiredRole: 'viewer',
        timeoutMs: CONTROL_TIMEOUT_MS,
        params: COMMAND_INPUT,
        result: COMMAND_INPUT_ACK,
        handler(input, call) {
          const name = 'deploy_agent/give_command_input'
          const by = requireUser(call, name, (nodeId) => needs.isCoordinator(nodeId))
          if (call.caller.kind === 'person' && call.caller.role === 'viewer') {
            throw new RpcError('P2P_RPC_ACCESS_DENIED', `${by} may not call ${name}: it requires the operator role`)
          }
          return needs.running.give(input)
        },
      }),
      control_service: method({
        description:
          'Starts, stops or restarts a service on this node; a stopped service stays stopped until it is started again',
        public: true,
        requiredRole: 'operator',
        timeoutMs: CONTROL_TIMEOUT_MS,
        params: z.strictObject({
          service_name: z.string().min(1).max(63),
          action: z.enum(['start', 'stop', 'restart']),
        }),
        result: z.object({ success: z.literal(true), service_name: z.string(), action: z.string() }),
        async handler({ service_name: service, action }, call) {
          const by = requireUser(call, 'deploy_agent/control_service', (nodeId) => needs.isCoordinator(nodeId))
          await needs.control(service, action, by)
          return { success: true as const, service_name: service, action }
        },
      }),
    },
  })
}
