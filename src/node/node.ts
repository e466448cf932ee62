import { nodejsFlaw } from '../base/system/node-version.ts'
import { HAND_OVER_MS } from '../databases/agent/node-replicas.ts'
import type { ServiceHost } from '../runtime/index.ts'
import { protectFromOomKiller } from '../platform/os/index.ts'
import { buildServices } from './build-services.ts'
import { joinCluster } from './join-cluster.ts'
import { ComponentStack } from './lifecycle.ts'
import { openApi } from './open-api.ts'
import { openStorage } from './open-storage.ts'
import type { NodeOptions } from './options.ts'
import { startServices } from './start-services.ts'

/** A running node. */
export interface RunningNode {
  /** Aborted, with the reason, when a disk failure prevents the node from continuing. */
  readonly failed: AbortSignal
  readonly services: ServiceHost
  /** Returns the maximum time that the services and the gateway may take to stop. */
  stopMsMax(): number
  /**
   * Takes no more tasks, and lets running work finish for a limited time, while the node goes on serving. Call it before {@link stop}.
   * @param signal ends the wait
   */
  finishWork(onWait: (text: string, limitMs: number) => void, signal: AbortSignal): Promise<void>
  /** Leaves the cluster and stops all components in reverse start order. */
  stop(): Promise<void>
}

/**
 * Builds and starts a node in five phases. Each phase adds to the components built by the previous phase.
 * @throws {P2PError} if a component fails to start; the components that had already started are stopped first
 */
export async function startNode(options: NodeOptions): Promise<RunningNode> {
  const flaw = nodejsFlaw(process.versions.node)
  if (flaw)
    options.log.warning(
      `Node.js ${process.versions.node} has known security flaws. ${flaw.detail} To update it: ${flaw.command}`,
    )

  protectFromOomKiller()
  const stack = new ComponentStack(options.signal)
  try {
    const storage = await openStorage(stack, options)
    const cluster = await joinCluster(stack, storage, options)
    const node = await buildServices(stack, cluster, options)
    await startServices(stack, node, options)
    await openApi(stack, node, options)
    return {
      failed: node.vault.failed,
      services: node.services.host,
      stopMsMax: () => HAND_OVER_MS.finish + node.services.host.stopMsMax() + node.gatewayParts.stopMsMax(),
      async finishWork(onWait, signal) {
        void node.tasks.runner.finish()
        await node.services.finishWork(onWait, signal)
        // The outcomes must be stored while their database runs, and before the queues see this node leave.
        await node.tasks.stop()
      },
      async stop() {
        if (options.shim?.isKeeping) {
          // The requests that are finishing may still make calls.
          await node.services.prepareRestart()
          await node.programCalls.drain()
        } else await node.deployments.handOver()
        await node.coordination.loaded?.withdraw()
        await node.gossip.leave(options.shim?.isKeeping ? { isRestarting: true } : undefined)
        await stack.stop()
      },
    }
  } catch (error) {
    // A failure can also occur between starting one component and the next. Clean up in that case too, or open handles would keep the process
    // alive.
    await stack.stop().catch(() => {})
    throw error
  }
}
