import type { ControlStore } from '../../../base/store/control-store.ts'
import type { Migration } from '../migrations.ts'

const GATEWAYS = 'gateway/nodes/'

/** A leader that did not know former gateways could add one again, and left its entry behind. */
export function formerGateways(store: ControlStore): Migration {
  return {
    number: 15,
    title: 'Delete the entries of former gateways that are gateways again',
    async apply() {
      const current = (await store.range(GATEWAYS)).map(({ key }) => `gateway/former/${key.slice(GATEWAYS.length)}`)
      if (current.length > 0) await store.transact({ operations: current.map((key) => ({ type: 'delete', key })) })
    },
  }
}
