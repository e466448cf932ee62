import { isDeepStrictEqual } from 'node:util'
import type { NodeId } from '../../../base/cluster/identity.ts'
import type { Logger } from '../../../base/logging/log.ts'
import type { Random } from '../../../base/random.ts'
import { abortAfter, type Clock } from '../../../base/time.ts'
import { Delivery } from '../../../deploy/index.ts'
import { isServing, type JudgedGateway, ownAddresses } from './gateway-health.ts'
import { providerError } from './provider.ts'
import type { ZoneScript } from './script.ts'

const RUN_MS_MAX = 30_000

interface GatewayScriptNeeds {
  clock: Clock
  random: Random
  log: Logger
  script: ZoneScript
  /** Rejects once this coordinator no longer leads. */
  requireLeader: () => Promise<void>
}

/** Tells a user's script which gateways are healthy, so that it can move a floating address or update a load balancer. */
export class GatewayScript {
  readonly delivery: Delivery
  /** The gateways of the last successful run. */
  announced: NodeId[] = []
  #wanted: { node_id: NodeId; addresses: string[] }[] = []

  constructor({ clock, random, log, script, requireLeader }: GatewayScriptNeeds) {
    const late = (): Error => providerError(`The event "gateways" took over ${RUN_MS_MAX / 1_000} s`)
    this.delivery = new Delivery({
      clock,
      random,
      deliver: async (signal) => {
        await requireLeader()
        const gateways = this.#wanted
        await abortAfter(clock, RUN_MS_MAX, { signal, late }, (limit) =>
          script.send({ event: 'gateways', gateways }, limit),
        )
        this.announced = gateways.map(({ node_id: nodeId }) => nodeId)
      },
      onFailure: (reason) => log.warning('Gateway script failed', { reason }),
    })
  }

  update(gateways: readonly JudgedGateway[]): void {
    // The order is kept, so that an address that follows the first gateway moves only when that one fails.
    const kept = this.#wanted.flatMap(({ node_id: id }) =>
      gateways.filter(({ nodeId, health }) => nodeId === id && health !== 'down'),
    )
    const chosen = [...kept, ...gateways.filter(({ health }) => health === 'steady')]
    if (!chosen.some(isServing)) chosen.push(...gateways.filter(isServing))
    const wanted = [...new Set(chosen)].map(({ nodeId, member }) => ({
      node_id: nodeId,
      addresses: [...new Set(ownAddresses(member?.record))],
    }))
    if (wanted.length === 0 || isDeepStrictEqual(wanted, this.#wanted)) return
    this.#wanted = wanted
    this.delivery.request()
  }
}
