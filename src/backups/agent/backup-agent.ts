import { join } from 'node:path'
import { z } from 'zod'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import {
  type Caller,
  method,
  type ServiceDefinition,
  requireLeader,
  requireService,
  contextOfNode,
} from '../../service/index.ts'
import { HOSTED_VAULTS_DIRECTORY, VAULT_REQUEST } from '../contract/hosted-vaults.ts'
import { BACKUP_TASK, DIRECTORY_NAME, STORE_ACCESS, STORE_REQUEST, TASK_IDLE_MS_MAX } from '../contract/backup-task.ts'
import { Destinations } from './destinations.ts'
import { HostedRepositories } from './hosted-repositories.ts'
import { serveVaults } from './hosted-vaults.ts'
import { NodeBackups, type NodeBackupsNeeds } from './node-backups.ts'

const AGENT = 'deploy_agent'
const TASK_ID = z.string().max(64)

export interface BackupAgentNeeds extends Omit<NodeBackupsNeeds, 'destinations'> {
  random: Random
  identity: NodeIdentity
  membership: Membership
  calls: Caller
}

/** This node's part in the backups of service data, and in those of the coordinator. */
export function createBackupAgent(needs: BackupAgentNeeds): {
  backups: NodeBackups
  methods: NonNullable<ServiceDefinition['methods']>
} {
  const { clock, identity, membership, calls } = needs
  const stream = <Item>(nodeId: NodeId, name: string, params: object, signal: AbortSignal) => {
    const context = contextOfNode(needs, identity, AGENT, TASK_IDLE_MS_MAX, signal)
    return calls.call(`${AGENT}/${name}`, params, context, nodeId) as Promise<AsyncIterable<Item>>
  }
  const destinations = new Destinations({
    clock,
    send: (to, name, request, signal) => stream(to, 'use_repository', { name, request }, signal),
  })
  const hosted = new HostedRepositories(
    { clock, fetchUpload: (from, upload, signal) => stream(from, 'read_upload', { upload }, signal) },
    join(needs.stateDirectory, 'service-backups'),
  )
  const backups = new NodeBackups({ ...needs, destinations })
  const internal = { public: true, requiredRole: 'admin', stream: true, timeoutMs: TASK_IDLE_MS_MAX } as const
  return {
    backups,
    methods: {
      run_backup_task: method({
        ...internal,
        description: "Makes, restores or prunes backups of a service's data; called by the leader",
        params: z.strictObject({ task: BACKUP_TASK, id: TASK_ID.optional() }),
        handler({ task, id }, { caller, signal }) {
          requireLeader(caller, `${AGENT}/run_backup_task`, 'orchestrator', membership)
          return backups.run(task, id, signal)
        },
      }),
      resume_backup_task: method({
        ...internal,
        description: 'Reports on a backup task again after a lost connection; called by the leader',
        params: z.strictObject({ id: TASK_ID }),
        handler({ id }, { caller, signal }) {
          requireLeader(caller, `${AGENT}/resume_backup_task`, 'orchestrator', membership)
          return backups.resume(id, signal)
        },
      }),
      grant_repository: method({
        ...internal,
        description: 'Lets a node use a backup repository on this node while the stream is open; called by the leader',
        params: z.strictObject({ name: DIRECTORY_NAME, node: z.string().max(63), access: STORE_ACCESS }),
        handler(grant, { caller, signal }) {
          requireLeader(caller, `${AGENT}/grant_repository`, 'orchestrator', membership)
          return hosted.grant(grant, signal)
        },
      }),
      use_repository: method({
        ...internal,
        description: 'Lists, reads or changes the files of a backup repository; called by a node that has a grant',
        params: z.strictObject({ name: DIRECTORY_NAME, request: STORE_REQUEST }),
        handler({ name, request }, { caller, signal }) {
          requireService(caller, `${AGENT}/use_repository`, AGENT)
          return hosted.serve(caller.nodeId, name, request, signal)
        },
      }),
      use_coordinator_backups: method({
        ...internal,
        stream: false,
        description:
          "Lists, reads or changes the backups of the coordinator's vault on this node; called by the leader",
        params: z.strictObject({ request: VAULT_REQUEST }),
        handler({ request }, { caller }) {
          requireLeader(caller, `${AGENT}/use_coordinator_backups`, 'orchestrator', membership)
          return serveVaults(join(needs.stateDirectory, HOSTED_VAULTS_DIRECTORY), request)
        },
      }),
      read_upload: method({
        ...internal,
        description: 'Streams a file that this node adds to a backup repository; called by the node that stores it',
        params: z.strictObject({ upload: z.uuid() }),
        handler({ upload }, { caller }) {
          requireService(caller, `${AGENT}/read_upload`, AGENT)
          return destinations.upload(caller.nodeId, upload)
        },
      }),
    },
  }
}
