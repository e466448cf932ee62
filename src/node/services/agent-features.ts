import { createBackupAgent } from '../../backups/agent/backup-agent.ts'
import type { BucketRunnerNeeds } from '../../buckets/agent/bucket-runner.ts'
import { syncMethods } from '../../buckets/agent/durability/copy-syncs.ts'
import { bucketDuty, NodeBuckets } from '../../buckets/agent/node-buckets.ts'
import { databaseMethods } from '../../databases/agent/database-method.ts'
import { NodeActivity } from '../../databases/agent/node-activity.ts'
import { NodeDatabases } from '../../databases/agent/node-databases.ts'
import { NodeReplicas, type NodeReplicasNeeds, replicaDuty } from '../../databases/agent/node-replicas.ts'
import { withCurrentLibrary } from '../../databases/engines/library.ts'
import type { AgentFeatures } from '../../deploy/index.ts'
import type { ServiceDefinition } from '../../service/index.ts'
import { volumeImportMethods } from '../../buckets/agent/objects/import-methods.ts'

interface RealNode extends Pick<NodeReplicasNeeds, 'enforceRoutes'>, Pick<BucketRunnerNeeds, 'useAddress'> {
  stateDirectory: string
  buildMethods: ServiceDefinition['methods']
  fromSource: AgentFeatures['fromSource']
}

/** Connects databases, buckets, backups and builds to the deploy agent. A simulated node passes nothing, and can neither back up nor build. */
export function agentFeatures(node?: RealNode): AgentFeatures {
  let replicas: NodeReplicas | undefined
  let buckets: NodeBuckets | undefined
  const idleMarkOf = async (service: string): Promise<string | undefined> => replicas?.idleMarkOf(service)
  const completedMsOf = (service: string, key: string): number | undefined => buckets?.completedMsOf(service, key)

  return {
    runnableManifest: withCurrentLibrary,
    fromSource: node?.fromSource,
    replicaDuty: (assignment, nodeId) => replicaDuty(assignment, nodeId) ?? bucketDuty(assignment, nodeId),
    createBuckets(needs) {
      buckets = new NodeBuckets({ ...needs, useAddress: node?.useAddress })
      return buckets
    },
    createReplicas(needs) {
      replicas = new NodeReplicas({ ...needs, enforceRoutes: node?.enforceRoutes })
      return replicas
    },
    createTasks(needs) {
      const agent =
        node && createBackupAgent({ ...needs, idleMarkOf, completedMsOf, stateDirectory: node.stateDirectory })
      const backups = agent?.backups
      const databases = new NodeDatabases({ ...needs, idleMarkOf, restorer: backups?.restorer })
      return {
        methods: {
          ...agent?.methods,
          ...node?.buildMethods,
          ...volumeImportMethods({
            ...needs,
            syncWrites: async (service) => buckets?.requireRunner(service).syncWrites(),
          }),
          ...syncMethods(async (service, caller, key) => buckets?.requireRunner(service).syncFor(caller, key)),
          ...databaseMethods(needs.membership, databases, new NodeActivity(needs)),
        },
        dumps: databases,
        load: async () => backups?.load(),
        stop: async () => backups?.stop(),
        bundlesInUse: () => backups?.bundlesInUse() ?? [],
      }
    },
  }
}
