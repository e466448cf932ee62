export { respondsToSmallRequest } from './dial/answers-small-request.ts'
export { connectToGateway } from './dial/connect-to-gateway.ts'
export { connectToPeer } from './dial/connect-to-peer.ts'
export { type ConnectionFacts, plainAddress } from './connection-facts.ts'
export { isOtherRun } from './peers/dial-id.ts'
export { dialUnverified, type UnverifiedConnection, type UnverifiedDialOptions } from './dial/dial-unverified.ts'
export { formatHostPort, type HostPort, parseHostPort } from './host-port.ts'
export { keepReading } from './keep-reading.ts'
export { createPeers, type MovablePeers, type PeersNeeds, type PeersOptions } from './peers/peers.ts'
export type { PeersLimits } from './peers/peers-limits.ts'
export { raceAddresses } from './dial/race-addresses.ts'
export { CLIENT_HEADER } from './listen/tunnelled-http.ts'
export {
  addressPrefix,
  createRateLimiter,
  type RateLimiter,
  type RateLimiterNeeds,
  type RateLimiterOptions,
  type RateVerdict,
} from './listen/rate-limiter.ts'
export type { PlainHandler } from './listen/plain-http.ts'
export type { RouteHandler, RouteRequest, RouteResponse } from './route.ts'
export {
  createTransport,
  type FallbackHandler,
  type StreamHandler,
  type StreamRequest,
  type Transport,
  type TransportNeeds,
  type TransportOptions,
  type UpgradeHandler,
} from './transport.ts'
export { splice } from './streams/splice.ts'
export { SessionProbe } from './session-probe.ts'
export { TimedPings } from './timed-pings.ts'
export type { TransportLimits } from './transport-limits.ts'
