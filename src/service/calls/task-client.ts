import { RpcError } from '../../base/errors.ts'
import { DATA, sendable } from '../../rpc/index.ts'
import type { CallOptions, ServiceProxy } from '../sdk/service-proxy.ts'
import type { TaskClient, TaskInfo } from '../sdk/task.ts'

/** Built-in method with which a service reads and controls a task. */
export const USE_TASK = 'system/use_task'

/** Returns `service.tasks`. Its requests go through the proxy, so they belong to the same call as the proxy's do. */
export function createTaskClient(proxy: () => ServiceProxy): TaskClient {
  const use = async (params: object, options?: CallOptions): Promise<unknown> =>
    proxy()['system'].local.use_task(params, options)

  return {
    get: (task) => use({ action: 'get', task }) as Promise<TaskInfo>,
    async result<Result>(task: string, options?: CallOptions) {
      const { result } = (await use({ action: 'result', task }, options)) as TaskInfo
      return result as Result
    },
    signal: async (task, name, data, ...more) =>
      void (await use({ action: 'signal', task, name, data: signalData(name, data) }, noOptions('signal', more))),
    cancel: async (task, ...more) => use({ action: 'cancel', task }, noOptions('cancel', more)) as Promise<boolean>,
  }
}

function signalData(name: string, data: unknown): unknown {
  const errorOf = (problem: string): Error =>
    new RpcError('P2P_RPC_INVALID_PARAMS', `Cannot send signal "${name}": ${problem}`)
  return data === undefined ? undefined : sendable(data, DATA, errorOf)
}

/** An ignored `transaction` would let the change take effect after a rollback. `Array.map` passes a number. */
function noOptions(method: string, [options]: readonly unknown[]): undefined {
  if (typeof options !== 'object') return undefined

  const message = `tasks.${method} takes no options. To make it depend on a transaction, queue a task in that transaction, and let the task call it`
  throw new RpcError('P2P_RPC_INVALID_PARAMS', message)
}
