import { RpcError } from '../../base/errors.ts'
import { type Principal, principalLabel } from '../../base/cluster/identity.ts'

/** Limits concurrent long polls and streams, because each one holds a connection and adds work to every change. */
export interface WatcherSlots {
  /**
   * Takes a slot. To release the slot, dispose of it exactly once.
   * @throws {RpcError} P2P_HTTP_TOO_MANY_WATCHERS if the caller's limit is reached; P2P_RPC_OVERLOADED if the node's limit is reached
   */
  take(caller: Principal): Disposable
}

export interface WatcherLimits {
  perCaller: number
  overall: number
}

/** The per-caller limit is high enough for one user's browser tabs, terminals and scripts. The overall limit is high enough for a whole team. */
export const WATCHER_LIMITS: WatcherLimits = { perCaller: 32, overall: 256 }
const RETRY_AFTER_S = 5

export function createWatcherSlots(limits: WatcherLimits = WATCHER_LIMITS): WatcherSlots {
  const taken = new Map<string, number>()
  let total = 0
  return {
    take(caller) {
      const key = principalLabel(caller)
      const own = taken.get(key) ?? 0
      const details = { retry_after_s: RETRY_AFTER_S }
      if (own >= limits.perCaller) {
        const message = `${key} already has the maximum of ${own} open long polls and streams. Close some of them`
        throw new RpcError('P2P_HTTP_TOO_MANY_WATCHERS', message, { ...details, limit: limits.perCaller })
      }
      if (total >= limits.overall) {
        const message = `This node already has the maximum of ${total} open long polls and streams. Try another node`
        throw new RpcError('P2P_RPC_OVERLOADED', message, { ...details, limit: limits.overall })
      }
      taken.set(key, own + 1)
      total++
      return {
        [Symbol.dispose]() {
          const left = (taken.get(key) ?? 0) - 1
          if (left > 0) taken.set(key, left)
          else taken.delete(key)
          total--
        },
      }
    },
  }
}
