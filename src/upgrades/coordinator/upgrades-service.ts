import { valid } from 'semver'
import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { type NodeId, principalLabel } from '../../base/cluster/identity.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import { defineService, method, type ServiceDefinition, requireUser, requireService } from '../../service/index.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { RolloutStatus } from '../../deploy/contract/deployment.ts'
import type { UpgradePlan, UpgradeRequest } from '../plan/prepare-upgrade.ts'
import { INSTALLED_NODEJS } from '../contract/nodejs.ts'
import { type ReleaseReport, UPGRADE_AGENT_SERVICE, UPGRADES_SERVICE } from '../contract/upgrade.ts'

export interface BeginRequest extends UpgradeRequest {
  digest: ArtifactDigest
  /** Restarts nodes without waiting for their jobs and commands. */
  interrupt?: boolean | undefined
}

export interface UpgradesServiceNeeds {
  load(): Promise<void>
  plan(request: UpgradeRequest): UpgradePlan
  begin(request: BeginRequest, by: string): Promise<RolloutStatus>
  status(): RolloutStatus | undefined
  follow(signal: AbortSignal): AsyncIterable<RolloutStatus>
  take(report: ReleaseReport): Promise<void>
}

/** Idle timeout of the `follow` stream. Only a slow download keeps the status unchanged for this long, and the CLI then reconnects. */
const FOLLOW_IDLE_MS_MAX = 15 * 60 * 1_000

const NODES_MAX = 10_000
const NODE_ID = z.string().min(1).max(63)
const VERSION = z
  .string()
  .max(64)
  .refine((text) => valid(text) === text, 'expected a version such as 3.20.0')
const REQUEST = {
  version: VERSION,
  nodejs: VERSION.or(z.literal(INSTALLED_NODEJS)).optional(),
  keep: z.boolean().optional(),
  nodes: z.array(NODE_ID).min(1).max(NODES_MAX).optional(),
  batch: z.int().min(1).max(NODES_MAX).default(1),
  force: z.boolean().default(false),
}

export function createUpgradesService(
  needs: UpgradesServiceNeeds,
  { softwareVersion }: { softwareVersion: string },
): ServiceDefinition {
  return defineService({
    name: UPGRADES_SERVICE,
    version: softwareVersion,
    description: 'Upgrades P2P Core on the nodes',
    initialize: () => needs.load(),
    methods: {
      plan: method({
        description:
          'Previews an upgrade: lists the nodes in the order they would be upgraded, and any reasons to reject the upgrade',
        public: true,
        requiredRole: 'admin',
        params: z.strictObject(REQUEST),
        // Without `waitsForJobs`, the command of 3.20 ignores --interrupt.
        handler: (request) => toSnakeCase({ ...needs.plan(request), waitsForJobs: true }),
      }),
      begin: method({
        description: 'Starts a rolling upgrade of the nodes to an uploaded release',
        public: true,
        requiredRole: 'admin',
        params: z.strictObject({
          ...REQUEST,
          digest: z.string().regex(/^[0-9a-f]{64}$/),
          interrupt: z.boolean().optional(),
        }),
        async handler(request, call) {
          const by = requireUser(call, `${UPGRADES_SERVICE}/begin`, () => false)
          return toSnakeCase(await needs.begin(request, by))
        },
      }),
      get_upgrade: method({
        description: 'Returns the progress or result of the latest upgrade, or null if there has been none',
        public: true,
        requiredRole: 'viewer',
        params: z.strictObject({}),
        handler() {
          const status = needs.status()
          return status ? toSnakeCase(status) : null
        },
      }),
      follow: method({
        description: 'Streams the progress of the latest upgrade until it finishes',
        public: true,
        requiredRole: 'viewer',
        stream: true,
        timeoutMs: FOLLOW_IDLE_MS_MAX,
        params: z.strictObject({}),
        async *handler(_params, { signal }) {
          for await (const status of needs.follow(signal)) yield toSnakeCase(status)
        },
      }),
      report: method({
        description: "Accepts a node's upgrade status; called by nodes",
        public: true,
        requiredRole: 'admin',
        params: z.strictObject({
          node_id: NODE_ID,
          version: z.string().max(64),
          upgrade: z
            .strictObject({
              key: z.string().max(64),
              state: z.enum(['waiting', 'fetching', 'starting', 'watching', 'done', 'failed', 'returned']),
              reason: z.string().max(1_000).optional(),
            })
            .optional(),
        }),
        async handler({ node_id: nodeId, version, upgrade }, { caller }) {
          requireService(caller, `${UPGRADES_SERVICE}/report`, UPGRADE_AGENT_SERVICE)
          requireItself(caller.nodeId, nodeId, principalLabel(caller))
          await needs.take({ nodeId, version, upgrade: upgrade as ReleaseReport['upgrade'] })
          return {}
        },
      }),
    },
  })
}

function requireItself(callerId: NodeId, nodeId: NodeId, label: string): void {
  if (callerId === nodeId) return
  const message = `${label} may not report for node ${nodeId}: a node can only report its own status`
  throw new RpcError('P2P_RPC_ACCESS_DENIED', message, { method: `${UPGRADES_SERVICE}/report` })
}
