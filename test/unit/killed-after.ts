import type { ControlStore, Transaction, TransactionResult } from '../../src/base/store/control-store.ts'

/** Simulates a process that is killed after `commits` commits. Later commits fail, and earlier ones persist. */
export function killedAfter(commits: number, store: ControlStore): ControlStore {
  let left = commits
  return new Proxy(store, {
    get(target, name) {
      const transact = async (transaction: Transaction): Promise<TransactionResult> => {
        if (left-- <= 0) throw new Error('the process was killed')
        return target.transact(transaction)
      }
      if (name === 'transact') return transact
      const value: unknown = Reflect.get(target, name, target)
      return typeof value === 'function' ? (value.bind(target) as unknown) : value
    },
  })
}
