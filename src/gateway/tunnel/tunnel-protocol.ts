/*
 * A gateway opens one connection to each node that runs its services: `GET /p2p/v1/tunnels` with `Upgrade: p2p-tunnels`. The connection then
 * uses HTTP/2, and each stream is a tunnel: `POST /tunnel` with the headers below. The node either responds with 200 and copies bytes between
 * the stream and an instance, or with 503, in which case nothing was sent to any instance. One additional stream, `GET /draining`, carries the
 * IDs of draining instances, one per line. The gateway finishes their requests and closes their tunnels.
 */

/*
 * If the gateway cannot reach a node, for example behind NAT, the node is asked over its channel to dial the gateway's HTTPS port with the
 * server name below. The node verifies the gateway's certificate and presents the token from the request. Whichever side dials, the gateway
 * opens the tunnels.
 */
export const GATEWAY_SERVER_NAME = 'gateway.p2p.internal'
export const TOKEN_HEADER = 'p2p-token'

/*
 * If neither side can dial the other, the gateway connects to its own node with this `Upgrade` protocol and names the target in the header
 * below. The node copies the bytes to the target's port through its channels, and the gateway proceeds as if it had dialled that port.
 */
export const FORWARD_PROTOCOL = 'p2p-forward'
export const NODE_HEADER = 'p2p-node'

/*
 * A gateway may set the header below in a request to its own node. If the instance has a port, the node then sets it in the response too, and
 * does not connect. The gateway connects to that port on loopback, and the stream carries no data. It is a lease: the node counts it as a tunnel,
 * and the gateway closes the stream and the connection together.
 */
export const DIRECT_HEADER = 'p2p-direct'

/*
 * A gateway reports an instance that sends nothing with the header below, whose value is a `SilenceReport` as JSON, with the `target` and the
 * `instance`. The node probes the instance, and replies in the same header. The request has a permit but no service header.
 */
export const SILENCE_HEADER = 'p2p-silence'
/** `all-silent` means that the node has no other instance to offer. */
export type SilenceReply = 'responsive' | 'silent' | 'all-silent'

/** Path prefix of ACME HTTP-01 challenges (RFC 8555 section 8.3), followed by the token. */
export const CHALLENGE_PATH = '/.well-known/acme-challenge/'

export const TUNNELS_PATH = '/p2p/v1/tunnels'
export const TUNNELS_PROTOCOL = 'p2p-tunnels'
/** The requested service, followed by a port name if the host specifies a port. See `targetOf`. */
export const SERVICE_HEADER = 'p2p-service'
/** The coordinator's signed permit for gateways to reach the service. */
export const PERMIT_HEADER = 'p2p-permit'
/** ID of the instance that a tunnel connects to. */
export const INSTANCE_HEADER = 'p2p-instance'
/** The generation of the deployed service that the instance runs. */
export const GENERATION_HEADER = 'p2p-generation'
/** The instance's listening port, if it has one. */
export const PORT_HEADER = 'p2p-port'
/** For a host with sticky sessions: a short hash of the client's address. A gateway of 3.20 expects the same header in the response. */
export const CLIENT_TAG_HEADER = 'p2p-client-tag'
/** For a host with sticky sessions: a short hash of the ID of the instance that the client is pinned to. */
export const PINNED_HEADER = 'p2p-pinned'
/** The start of the path of the GET or HEAD request for which a tunnel is opened. The node may serve it from a volume. */
export const PATH_HEADER = 'p2p-path'
/** The paths that the node serves from the instance's volumes, separated by spaces. A tunnel is either for those, or for all others. */
export const SERVED_PATHS_HEADER = 'p2p-served-paths'
/** Set on a 503 if the request should wait, because a service behind the requested one is paused. */
export const PAUSED_HEADER = 'p2p-paused'
export const TUNNEL_PATH = '/tunnel'
export const DRAINING_PATH = '/draining'
/** Maximum number of tunnels per connection. */
export const TUNNELS_MAX = 10_000
/** Initial flow-control window of a tunnel. Beyond this many bytes in flight, the writer waits for the reader. */
export const TUNNEL_WINDOW_BYTES = 192 * 1024
/** Twice as much as TCP keeps in flight with Linux's default buffers. */
export const TUNNEL_WINDOW_BYTES_MAX = 8 * 1024 * 1024
/** Flow-control window of a whole connection. It limits only the data in flight, and not the data that waits for readers. */
export const CONNECTION_WINDOW_BYTES = 2 * TUNNEL_WINDOW_BYTES_MAX
/**
 * The memory limit of a connection. Since 24.22.3 and 26.13.1, Node.js counts unread data towards it, and then stops reading for all tunnels.
 * It must therefore leave room for a full window of each, so that only flow control holds back a stalled reader.
 */
export const CONNECTION_MEMORY_MB = 256 + Math.ceil((TUNNELS_MAX * TUNNEL_WINDOW_BYTES) / 1e6)
