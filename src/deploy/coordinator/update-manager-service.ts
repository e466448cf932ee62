import { z } from 'zod'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { defineService, method, type MethodCall, type ServiceDefinition, requireUser } from '../../service/index.ts'
import { visibleDeployment } from '../contract/deployment.ts'
import type { Orchestrator } from '../contract/orchestrator.ts'

const SERVICE_NAME = z.string().min(1).max(63)
const NAMED = z.strictObject({ service_name: SERVICE_NAME })
/** How long the canary node is watched before the other nodes are updated. */
const CANARY_WATCH_MS = 60_000
const STRATEGIES = {
  rolling: { kind: 'rolling', batch: 1 },
  canary: { kind: 'canary', nodes: 1, watchMs: CANARY_WATCH_MS, batch: 1 },
  all_at_once: { kind: 'all-at-once' },
} as const

/** Creates the coordinators' built-in service `update_manager`, which exposes rollouts under the method names that P2P Core version 2 used. */
export function createUpdateManagerService(
  { orchestrator }: { orchestrator: Orchestrator },
  { softwareVersion }: { softwareVersion: string },
): ServiceDefinition {
  const user = (call: MethodCall, name: string): string => requireUser(call, `update_manager/${name}`, () => false)
  return defineService({
    name: 'update_manager',
    version: softwareVersion,
    description: 'Rolls out new versions of services',
    methods: {
      start_update: method({
        description: 'Starts a rollout of a new version of a deployed service',
        public: true,
        requiredRole: 'operator',
        params: z.strictObject({
          service_name: SERVICE_NAME,
          artifact: z.string().regex(/^[0-9a-f]{64}$/),
          strategy: z.enum(['rolling', 'canary', 'all_at_once']).optional(),
          force: z.boolean().default(false),
        }),
        async handler({ service_name: service, artifact, strategy, force }, call) {
          const update = strategy && { update: STRATEGIES[strategy] }
          const by = user(call, 'start_update')
          return {
            success: true,
            update: toSnakeCase(await orchestrator.deploy({ service, artifact, force, ...update }, by)),
          }
        },
      }),
      rollback: method({
        description: 'Rolls back to the given generation, or to the last successful version',
        public: true,
        requiredRole: 'operator',
        params: z.strictObject({ service_name: SERVICE_NAME, generation: z.int().min(1).optional() }),
        async handler({ service_name: service, generation }, call) {
          const by = user(call, 'rollback')
          return { success: true, update: toSnakeCase(await orchestrator.rollback(service, by, { generation })) }
        },
      }),
      get_update_status: method({
        description: "Returns the per-node progress of a service's latest rollout",
        public: true,
        requiredRole: 'viewer',
        params: NAMED,
        handler: ({ service_name: service }) => ({ update: toSnakeCase(orchestrator.get(service).rollout ?? null) }),
      }),
      list_active_updates: method({
        description: 'Lists the rollouts in progress',
        public: true,
        requiredRole: 'viewer',
        params: z.strictObject({}),
        handler() {
          const active = orchestrator.list().flatMap(({ rollout }) => (rollout?.state === 'running' ? [rollout] : []))
          return { updates: active.map(toSnakeCase), total: active.length }
        },
      }),
      get_update_history: method({
        description: "Lists a service's deployments and their outcomes, newest first",
        public: true,
        requiredRole: 'viewer',
        params: NAMED,
        async handler({ service_name: service }) {
          const history = await orchestrator.history(service)
          return {
            history: history.map((entry) => toSnakeCase({ ...entry, deployment: visibleDeployment(entry.deployment) })),
          }
        },
      }),
    },
  })
}
