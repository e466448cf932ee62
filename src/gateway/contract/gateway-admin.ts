import type { TlsMaterial } from '../../base/secrets/credentials.ts'
import type { NodeId, UserRole } from '../../base/cluster/identity.ts'
import type { HostRoutes } from './route-traffic.ts'
import type { ClientRules } from '../../base/net/client-rules.ts'
import { CLUSTER_LIMITS } from '../../base/cluster/limits.ts'
import type { RehearsedHost } from '../../pushes/contract/rehearsals.ts'

/** Maximum number of hosts and gateways in a cluster. */
export const HOSTS_MAX = CLUSTER_LIMITS.hosts.max
export const GATEWAYS_MAX = CLUSTER_LIMITS.gateways.max

/** A node that accepts requests from outside the cluster. */
export interface Gateway {
  nodeId: NodeId
  httpPort: number
  httpsPort: number
  /** CIDR ranges of upstream proxies whose `X-Forwarded-*` headers are trusted. */
  trustedProxies: readonly string[]
  /** CIDR ranges of TCP load balancers, whose connections must start with a PROXY protocol header. Absent if there are none. */
  proxyProtocol?: readonly string[]
}

/** A gateway that was removed because its node was revoked. A readmitted node gets the sites' keys again only if an admin says so. */
export interface FormerGateway extends Gateway {
  hasRejoined: boolean
}

/** Options that a host can have, whether it routes to a service or redirects. */
export interface HostSettings {
  /** Time allowed between the end of the request and the first byte of the response. Defaults to one minute. */
  timeoutMs?: number
  /** Maximum request body size. Unlimited by default. */
  bodyBytesMax?: number
  /** Hash of the password for HTTP basic authentication. */
  passwordHash?: string
  /** If set, clients get a maintenance page: the HTML in `page`, or the default page. */
  pause?: { page?: string }
  /**
   * Minimum role that a user needs to access the host. If absent, no sign-in is required. The role applies to the whole hostname, so only a
   * host without a path can set it.
   */
  login?: UserRole
  /** Client addresses or CIDR ranges that may use the host; unrestricted if absent. */
  allow?: readonly string[]
  /** Client addresses or CIDR ranges that a user has denied. */
  deny?: readonly string[]
  /** The requests that each client may send, as a user has set it. It overrides the limit in `fileRules`. */
  rateLimit?: string
  /**
   * The rules that the project's file gives the service. They are stored apart, so that a deploy replaces only these.
   * No other host inherits them, because it may belong to another project.
   */
  fileRules?: ClientRules
  /** Response headers that override the headers sent by the service. An empty value removes the header. */
  headers?: readonly { name: string; value: string }[]
  /** Name of a port in the service's manifest. Defaults to its web port. */
  port?: string
  /** Removes the host's path from requests. */
  stripPrefix?: boolean
  /** Pins each client to one instance. */
  sticky?: boolean
  /** Compresses responses. */
  compress?: boolean
  /** Uses HTTP/2 to the service, as gRPC requires. */
  grpc?: boolean
}

/** A hostname, with an optional path, that routes to a service or redirects to a URL. */
export interface Host extends HostSettings {
  /** `shop.example`, `*.shop.example` or an IP address, in lower-case ASCII. */
  name: string
  /** `/`, or a path without a trailing slash, such as `/docs`. */
  path: string
  service?: string
  /** URL that clients are redirected to. */
  redirect?: string
  /** The project whose owners manage the redirect. */
  project?: string
  /** Set if the service is a bucket. It is not stored, and only a gateway's plan has it. */
  bucket?: HostBucket
  /** Who last changed the host, and when (Unix milliseconds). */
  by: string
  atMs: number
}

export interface HostBucket {
  isPublic: boolean
  /** The hostnames and wildcards of its project, whose pages may send requests to it. */
  sites: readonly string[]
}

/** A hostname's certificate and key, in PEM format. */
export interface HostCertificate {
  name: string
  chainPem: string
  keyPem: string
  /** Set if the certificate is publicly trusted, in which case HTTP redirects to HTTPS. */
  isPublic?: boolean
  /** Set if a user uploaded the certificate. */
  isUploaded?: boolean
}

/** A custom certificate uploaded by a user. */
export interface CustomCertificate {
  /** Hostnames that it covers, such as `shop.example` or `*.shop.example`. */
  names: string[]
  /** Name of the issuing CA. */
  issuer: string
  endsMs: number
  /** Who uploaded it, and when (Unix milliseconds). */
  by: string
  atMs: number
}

export const FINDING_SUBJECTS = ['service', 'gateways', 'dns', 'port', 'certificate'] as const

/** Result of checking one step of the route from a client to a host's service. */
export interface HostFinding {
  subject: (typeof FINDING_SUBJECTS)[number]
  isFine: boolean
  text: string
  /** How to fix the problem, if the check failed. */
  remedy?: string
}

/** The dashboard where users sign in to protected hosts. */
export interface SignInEndpoint {
  /** Origin of the dashboard, such as `https://p2p.example`. */
  origin: string
  /** The coordinator that serves the dashboard. */
  coordinator: NodeId
}

/** Everything a gateway needs to keep working while the coordinator is down. Sent by the coordinator. */
export interface GatewayPlan {
  gateway: Gateway
  /** The certificate that identifies the gateway process to nodes, in PEM format. */
  identity: TlsMaterial
  /** Read them with `hostsOf`. */
  hosts: readonly Host[]
  /** A leader of 3.20 puts some hosts in these three lists. Each list overrides the placeholders in those before it. */
  guardedHosts?: readonly Host[]
  newerHosts?: readonly Host[]
  bucketHosts?: readonly Host[]
  /** The dashboard where users sign in. Present if a host has a login or a password, or is the dashboard's. */
  signIn?: SignInEndpoint
  certificates: readonly HostCertificate[]
  /** Signed permits that let gateways reach services, keyed by `targetOf(host)`. See `signPermit`. */
  permits: Readonly<Record<string, string>>
  /** The addresses of Cloudflare's proxy, and the hosts' names that are behind it. */
  cloudflare?: { ranges: readonly string[]; names: readonly string[] } | undefined
  /** Set while the node is drained and accepts no requests. */
  isDrained?: boolean
  /** The ACME account key thumbprint. The gateway appends it to the token when responding to an HTTP-01 challenge. */
  thumbprint?: string
  /** Increases with every plan that the coordinator sends. This and the next two fields are added when the plan is signed. */
  revision?: number
  /** Sequence number of the coordinator's last recovery from a backup. */
  recovery?: number
  /** Signature over the rest of the plan (base64url), and the coordinator's certificate chain. */
  signature?: { value: string; chain: string }
}

/** A new host, or changes to an existing host. `null` resets a setting. */
export type HostChange = Omit<Host, keyof HostSettings> & {
  settings?: { [Name in keyof HostSettings]?: HostSettings[Name] | null }
  /** Edits of `deny`. They apply to the stored list, so that two simultaneous changes both take effect. */
  addDeny?: readonly string[]
  removeDeny?: readonly string[]
}

export const GATEWAY_STATES = ['starting', 'running', 'failed', 'drained', 'away'] as const
export const PLAN_STATES = ['pending', 'unsaved'] as const

/**
 * A gateway's last reported state. `starting` means that it has not reported since it was configured. A `failed` gateway keeps retrying
 * automatically.
 */
export interface GatewayState {
  state: (typeof GATEWAY_STATES)[number]
  problem?: string
  /** Absent if the gateway has applied and stored the current hosts. */
  plan?: PlanProblem
}

/** A gateway has not confirmed the current hosts (`pending`), or applies them but could not store them (`unsaved`). */
export interface PlanProblem {
  state: (typeof PLAN_STATES)[number]
  /** A sentence that names the gateway, the cause and the consequence. */
  text: string
  /** How long this has been the case. */
  forMs: number
}

/** Lets a project's members, tokens and pushes add hosts at and below a domain. */
export interface DomainGrant {
  domain: string
  project: string
  /** Who granted it, and when (Unix milliseconds). */
  by: string
  atMs: number
}

export interface DomainGrants {
  list(): DomainGrant[]
  /** @throws {RpcError} P2P_GATEWAY_LIMIT */
  add(grant: DomainGrant): Promise<void>
  /** @returns false if there was no such grant */
  remove(grant: Pick<DomainGrant, 'domain' | 'project'>): Promise<boolean>
}

/** Manages gateways, hosts and certificates. Coordinator only. */
export interface GatewayAdmin {
  readonly domainGrants: DomainGrants
  gateways(): Gateway[]
  /** An entry stays until its node is added or removed as a gateway. */
  formerGateways(): FormerGateway[]
  /** Returns the gateway's last reported state, and any problem. */
  gatewayState(nodeId: NodeId): GatewayState
  /** @throws {RpcError} P2P_GATEWAY_LIMIT */
  setGateway(gateway: Gateway): Promise<void>
  /** @returns false if the node was not a gateway */
  removeGateway(nodeId: NodeId): Promise<boolean>
  hosts(): Host[]
  /** The domain in which new projects get a host. It affects only the files that are proposed from now on. */
  defaultDomain(): string | undefined
  setDefaultDomain(domain: string | undefined): Promise<void>
  /**
   * Routes a host to a service or URL, or changes its settings. Omitted settings are left unchanged.
   * @throws {RpcError} P2P_GATEWAY_HOST_TAKEN or P2P_GATEWAY_LIMIT; P2P_GATEWAY_HOST_INVALID if it would have no target or cannot have a login
   */
  setHost(change: HostChange, options?: SetHostOptions): Promise<Host>
  /** Says why a change would put a login, a password or an allow list in front of a port that other machines can reach, if it would. */
  openPortProblem(change: HostChange): Promise<string | undefined>
  /** Returns the status of a hostname's certificate. If the certificate is not publicly trusted, `problem` gives the reason. */
  certificateOf(name: string): { beganMs?: number; endsMs?: number; isPublic: boolean; problem?: string } | undefined
  /** Returns the scheme, name and port at which a client that verifies certificates can reach a present or future host. */
  originOf(name: string): string
  /** Lists the custom certificates. If a custom certificate covers a host's name, the host uses that certificate. */
  certificates(): CustomCertificate[]
  /**
   * Stores a custom certificate and its key (PEM), replacing any certificate whose first hostname is the same.
   * @returns the certificate's details, with a warning if browsers may reject it
   * @throws {RpcError} P2P_GATEWAY_CERTIFICATE_INVALID
   */
  addCertificate(provided: {
    certificate: string
    key: string
    by: string
  }): Promise<CustomCertificate & { warning?: string }>
  /** @returns false if no custom certificate has this name */
  removeCertificate(name: string): Promise<boolean>
  /** Orders a new certificate for a hostname immediately. @returns false if ACME is not configured or does not manage this name */
  renewCertificate(name: string): boolean
  /** Checks each step of a client's route to a hostname and path. @returns undefined if no host serves them */
  check(host: Pick<Host, 'name' | 'path'>, signal: AbortSignal): Promise<HostFinding[] | undefined>
  /** Asks the gateways for a host's recent requests. @returns also the gateways that did not respond */
  routes(host: string, rangeMs: number): Promise<HostRoutes & { missing: NodeId[] }>
  /** @returns false if the host did not exist */
  removeHost(host: Pick<Host, 'name' | 'path'>): Promise<boolean>
}

export interface SetHostOptions {
  /** Whether the host may be moved from another service. */
  move?: boolean
  /** Checks the change without storing it. */
  dryRun?: boolean
}

/** Leader only. */
export interface PrivateGateways {
  /** Serves these hosts in plain HTTP at a port of 127.0.0.1, until the result is disposed of. */
  open(hosts: readonly RehearsedHost[]): Promise<Disposable & { port: number }>
}
