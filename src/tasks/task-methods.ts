import type { NodeId } from '../base/cluster/identity.ts'
import { type AnyMethodDefinition, method, requireService } from '../service/index.ts'
import { ADMIN_REQUEST, serveAdmin } from './admin/node-admin.ts'
import { ERASE_TASKS, MOVE_TASKS } from './contract/task-transfer.ts'
import type { NodeTasks } from './node-tasks.ts'
import { TAKE_TASKS } from './older-nodes.ts'
import { OUTBOX_REQUEST } from './outbox/node-outboxes.ts'
import { RUN_ORDER, RUN_REPORT } from './run-messages.ts'
import { serviceMethods } from './service-methods.ts'
import { STORE_REQUEST } from './store-requests.ts'
import { BULK_MS_MAX, userMethods } from './user-methods.ts'

/** Only the built-in `system` service of a node may call these. */
const BETWEEN_NODES = { public: true, callers: [], timeoutMs: BULK_MS_MAX } as const

/** Defines the methods for tasks of the built-in `system` service. */
export function taskMethods(tasks: NodeTasks, nodeId: NodeId): Record<string, AnyMethodDefinition> {
  return { ...serviceMethods(tasks), ...userMethods(tasks.queues, nodeId), ...nodeMethods(tasks, nodeId) }
}

function nodeMethods(tasks: NodeTasks, nodeId: NodeId) {
  return {
    ask_task_store: method({
      ...BETWEEN_NODES,
      description:
        'Stores, reads or changes tasks on this node, or in a database whose primary it has. Used by other nodes',
      params: STORE_REQUEST,
      handler: (request) => tasks.requests.serve(request),
    }),
    ask_outbox: method({
      ...BETWEEN_NODES,
      description: 'Prepares or empties the outbox of a database whose primary this node has. Used by other nodes',
      params: OUTBOX_REQUEST,
      handler: (request) => tasks.outboxes.serve(request),
    }),
    take_tasks: method({
      ...BETWEEN_NODES,
      description: 'Stores the tasks of a node that runs 3.20',
      params: TAKE_TASKS,
      handler: (sent) => tasks.takeFromOlderNode(sent),
    }),
    run_tasks: method({
      ...BETWEEN_NODES,
      description: "Starts or aborts attempts of tasks on this node. Used by the node of the tasks' queue",
      params: RUN_ORDER,
      handler(order, { caller }) {
        requireService(caller, 'system/run_tasks', 'system')
        return tasks.runner.order(caller.nodeId, order)
      },
    }),
    report_tasks: method({
      ...BETWEEN_NODES,
      description: 'Records the steps and outcomes of attempts. Used by the nodes that run them',
      params: RUN_REPORT,
      handler(report, { caller }) {
        requireService(caller, 'system/report_tasks', 'system')
        return tasks.takeReport(caller.nodeId, report)
      },
    }),
    manage_tasks: method({
      ...BETWEEN_NODES,
      description: "Lists, reads or changes this node's tasks for a user. Used by the leader",
      params: ADMIN_REQUEST,
      handler(request, { caller }) {
        requireService(caller, 'system/manage_tasks', 'system', 'coordinator')
        return serveAdmin(tasks.queues, nodeId, request)
      },
    }),
    move_tasks: method({
      ...BETWEEN_NODES,
      description: "Passes some of this node's tasks to another store. Used by the leader",
      params: MOVE_TASKS,
      async handler(move, { caller, signal }) {
        requireService(caller, 'system/move_tasks', 'system', 'coordinator')
        return { changed: await tasks.move(move, signal) }
      },
    }),
    erase_tasks: method({
      ...BETWEEN_NODES,
      description: 'Deletes the tasks of a deleted project. Used by the leader',
      params: ERASE_TASKS,
      async handler(erasure, { caller, signal }) {
        requireService(caller, 'system/erase_tasks', 'system', 'coordinator')
        return { changed: await tasks.erase(erasure, signal) }
      },
    }),
  }
}
