import 'p2p-core/service'

// `p2p types` finds every topic that has a listener. This one has none yet.
declare module 'p2p-core/service' {
  interface Topics {
    'orders.refunded': { order: string; cents: number; by: string }
  }
}
