import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { type NodeId, type UserRole, principalLabel } from '../../base/cluster/identity.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import {
  defineService,
  method,
  type MethodCall,
  type ServiceDefinition,
  requireUser,
  requireService,
} from '../../service/index.ts'
import type { PlanReport } from '../model.ts'
import type { Orchestrator } from '../contract/orchestrator.ts'
import { NODE_REPORT } from '../contract/node-report.ts'
import type { RequestedSecret } from './secrets-for-node.ts'

export interface OrchestratorServiceNeeds {
  orchestrator: Orchestrator & { confirmLost(nodeId: NodeId, by: string): Promise<void> }
  load: () => Promise<void>
  takeReport: (report: PlanReport, startedAtMs: number) => Promise<void>
  secretsFor: (nodeId: NodeId, requested: readonly RequestedSecret[]) => (RequestedSecret & { value: string })[]
}

/** Name of an existing service. The format was validated when the service was deployed. */
const SERVICE_NAME = z.string().min(1).max(63)
const NAMED = z.strictObject({ service_name: SERVICE_NAME })
const COUNT = z.union([z.int().min(0).max(10_000), z.literal('every')])
const SECRETS_PER_REQUEST_MAX = 256

/** Creates the coordinators' built-in service `orchestrator`, which handles user commands and node reports. */
export function createOrchestratorService(
  { orchestrator, load, takeReport, secretsFor }: OrchestratorServiceNeeds,
  { softwareVersion }: { softwareVersion: string },
): ServiceDefinition {
  // Only users may change the desired state, and they must call this node directly.
  const user = (call: MethodCall, name: string): string => requireUser(call, `orchestrator/${name}`, () => false)

  const change = (
    name: string,
    description: string,
    run: (service: string, by: string) => Promise<unknown>,
    requiredRole: UserRole = 'operator',
  ) =>
    method({
      description,
      public: true,
      requiredRole,
      params: NAMED,
      async handler({ service_name: service }, call) {
        const rollout = await run(service, user(call, name))
        return { success: true, service_name: service, ...(rollout ? { rollout: toSnakeCase(rollout) } : {}) }
      },
    })

  return defineService({
    name: 'orchestrator',
    version: softwareVersion,
    description: 'Manages the desired state of the cluster',
    initialize: () => load(),
    methods: {
      list_services: method({
        description: 'Lists deployed services and their instance counts',
        public: true,
        requiredRole: 'viewer',
        params: z.strictObject({}),
        handler() {
          const services = orchestrator.list()
          const running = services.filter((service) => service.running > 0).length
          return { total_installed: services.length, total_running: running, services: services.map(toSnakeCase) }
        },
      }),
      get_service_details: method({
        description: 'Returns the details of a deployment: instances, rollout and problems',
        public: true,
        requiredRole: 'viewer',
        params: NAMED,
        handler: ({ service_name: service }) => toSnakeCase(orchestrator.get(service)),
      }),
      get_orchestrator_status: method({
        description: 'Returns the number of services, desired and running instances, and rollouts in progress',
        public: true,
        requiredRole: 'viewer',
        params: z.strictObject({}),
        handler() {
          const services = orchestrator.list()
          const sum = (pick: (service: (typeof services)[number]) => number): number =>
            services.reduce((total, service) => total + pick(service), 0)
          return {
            services: services.length,
            instances: { wanted: sum((s) => s.wanted), running: sum((s) => s.running), healthy: sum((s) => s.healthy) },
            active_updates: services.filter(({ rollout }) => rollout?.state === 'running').length,
            problems: services.flatMap(({ problems, deployment }) =>
              problems.map((text) => `${deployment.service}: ${text}`),
            ),
          }
        },
      }),
      install_service: method({
        description: 'Deploys an uploaded bundle; omitted settings keep their current values',
        public: true,
        requiredRole: 'operator',
        params: z.strictObject({
          service_name: SERVICE_NAME,
          artifact: z.string().regex(/^[0-9a-f]{64}$/),
          count: COUNT.optional(),
          force_reinstall: z.boolean().default(false),
          reason: z.string().max(500).optional(),
        }),
        async handler({ service_name: service, artifact, count, force_reinstall: force, reason }, call) {
          const request = { service, artifact, force, ...(count !== undefined && { count }), ...(reason && { reason }) }
          return {
            success: true,
            rollout: toSnakeCase(await orchestrator.deploy(request, user(call, 'install_service'))),
          }
        },
      }),
      scale_service: method({
        description: 'Changes the number of instances',
        public: true,
        requiredRole: 'operator',
        params: z.strictObject({ service_name: SERVICE_NAME, count: COUNT }),
        async handler({ service_name: service, count }, call) {
          const rollout = await orchestrator.scale(service, count, user(call, 'scale_service'))
          return { success: true, rollout: toSnakeCase(rollout) }
        },
      }),
      uninstall_service: change(
        'uninstall_service',
        'Removes a deployment and its history',
        (service, by) => orchestrator.remove(service, by),
        'admin',
      ),
      start_service: change('start_service', 'Starts a stopped deployment', (service, by) =>
        orchestrator.start(service, by),
      ),
      stop_service: change('stop_service', 'Stops a deployment on all nodes', (service, by) =>
        orchestrator.stop(service, by),
      ),
      restart_service: change('restart_service', 'Restarts a deployment, one instance at a time', (service, by) =>
        orchestrator.restart(service, by),
      ),
      confirm_node_lost: method({
        description: 'Confirms that an offline node will never run again, so that other nodes may start its singletons',
        public: true,
        requiredRole: 'operator',
        params: z.strictObject({ node_id: z.string().min(1).max(63) }),
        async handler({ node_id: nodeId }, call) {
          await orchestrator.confirmLost(nodeId, user(call, 'confirm_node_lost'))
          return { success: true, node_id: nodeId }
        },
      }),
      report: method({
        description: "Accepts a status report on a node's services; called by nodes",
        public: true,
        requiredRole: 'admin',
        params: z.strictObject({ report: NODE_REPORT, started_at_ms: z.number() }),
        async handler({ report, started_at_ms: startedAtMs }, { caller }) {
          requireService(caller, 'orchestrator/report', 'deploy_agent')
          if (caller.nodeId !== report.nodeId) {
            const message = `${principalLabel(caller)} may not report for node ${report.nodeId}: a node can only report its own status`
            throw new RpcError('P2P_RPC_ACCESS_DENIED', message, { method: 'orchestrator/report' })
          }
          await takeReport(report, startedAtMs)
          return {}
        },
      }),
      read_secrets: method({
        description: "Returns the secrets of the services in the calling node's plan; called by nodes",
        public: true,
        requiredRole: 'admin',
        params: z.strictObject({
          secrets: z
            .array(z.strictObject({ name: z.string().max(128), version: z.int().min(0) }))
            .max(SECRETS_PER_REQUEST_MAX),
        }),
        handler({ secrets }, { caller }) {
          requireService(caller, 'orchestrator/read_secrets', 'deploy_agent')
          return { secrets: secretsFor(caller.nodeId, secrets) }
        },
      }),
    },
  })
}
