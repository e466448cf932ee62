import type { S3Address } from './backup.ts'
import type { LogLevel } from '../base/logging/log.ts'
import type { GatewayInterfaces } from '../base/net/gateway-interfaces.ts'
import type { Grant, NodeId, NodeRole, UserRole } from '../base/cluster/identity.ts'
import type { InterfaceKind } from '../base/net/interface-fact.ts'

/** A backup destination. `name` is the value as written in the config file. */
export type BackupTarget =
  | { readonly kind: 'folder'; readonly name: string; readonly path: string }
  | { readonly kind: 'node'; readonly name: string; readonly nodeId: string }
  | {
      readonly kind: 's3'
      readonly name: string
      readonly address: S3Address
      readonly accessKeyId: string | undefined
      readonly secretAccessKey: string | undefined
      readonly sessionToken: string | undefined
      /** Reason why there are no credentials. */
      readonly problem?: string
    }

/** Token bucket settings: the average rate and the burst size. */
export interface RateLimit {
  readonly requestsPerMinute: number
  readonly burst: number
}

/** A node's validated, deep-frozen configuration. Paths are absolute. */
export interface NodeConfig {
  /** Path of the config file as given, or undefined if there is none. */
  readonly file: string | undefined
  /** Base for relative paths: the config file's directory, or its parent if that directory is named `config`. */
  readonly homeDirectory: string

  readonly nodeId: NodeId
  readonly role: NodeRole
  readonly bindAddress: string
  readonly gatewayInterfaces: GatewayInterfaces
  readonly trustsFirewall: boolean
  /** 0 lets the operating system choose a port. */
  readonly port: number
  /** IP address or hostname, without a port. If undefined, it is detected from the interfaces. */
  readonly advertiseAddress: string | undefined
  readonly publicAddress?: string | undefined
  /** Interface kinds by name. Overrides automatic detection. */
  readonly interfaceKinds: Readonly<Record<string, InterfaceKind>>
  /** Labels that deployments use to select this node. */
  readonly labels: Readonly<Record<string, string>>
  /** Path of the container engine's socket; undefined if the node runs no containers. */
  readonly containerEngineSocket: string | undefined
  /** `host:port` in the order to try; at least one on a worker, none on a coordinator. */
  readonly coordinatorAddresses: readonly string[]
  /** `open` is allowed only with a loopback `bindAddress`. */
  readonly securityProfile: 'standard' | 'open'

  /** Names of the vault's entries for this node's TLS material. */
  readonly certificateEntries: {
    readonly certificate: string
    readonly key: string
    readonly caCertificate: string
    /** Undefined on a worker. */
    readonly caKey: string | undefined
  }
  readonly certificateLifetimeMs: number
  readonly challengePort: number

  readonly gossipIntervalMsMin: number
  readonly gossipIntervalMsMax: number
  /** Minimum size in bytes at which a gossip message is compressed. Undefined disables compression. */
  readonly gossipCompressionBytesMin: number | undefined

  /** Undefined disables rate limiting. */
  readonly rateLimits: Readonly<Record<'rpc' | 'health' | 'default' | 'reads', RateLimit>> | undefined
  /** Undefined disables the DNS server. */
  readonly dns: { readonly address: string; readonly port: number } | undefined
  readonly connectTimeoutMs: number
  readonly readTimeoutMs: number

  /** May contain a password. Never log it. */
  readonly redisUrl: string | undefined
  /** Maximum number of log lines that this node keeps in memory. */
  readonly logEntriesMax: number
  /** Maximum total size of the bundles and image layers on this node. */
  readonly artifactStoreBytesMax: number
  /** How long a coordinator keeps the cluster's log. */
  readonly logRetentionMs: number
  readonly logStoreBytesMax: number
  /** Maximum total size of the log lines that are buffered until a coordinator has stored them. */
  readonly logSpoolBytesMax: number
  readonly keepsTraces: boolean
  /** Number of versions of each service whose bundles a coordinator keeps. */
  readonly serviceVersionsKept: number
  /** Whether the leader asks registries for newer builds every week. */
  readonly checksForUpdates: boolean
  /** OpenTelemetry export settings, or undefined if export is off. `endpoint` has no trailing slash. */
  readonly otlp: { readonly endpoint: string; readonly metricsEveryMs: number; readonly traceRatio: number } | undefined
  readonly logLevel: LogLevel
  /** OpenID Connect provider for signing in at a coordinator. Contains a secret. Never log it. */
  readonly oidc:
    | {
        readonly issuer: string
        readonly clientId: string
        readonly clientSecret: string | undefined
        /** Name of the cluster secret that holds the client secret. */
        readonly clientSecretName: string | undefined
        readonly nameClaim: string
        readonly roleClaim: string
        readonly roles: Readonly<Record<string, UserRole | Grant>>
        readonly scopes: readonly string[]
        /** Absolute path. */
        readonly caFile: string | undefined
      }
    | undefined
  /** The CA that issues certificates for hosts. Contains a secret. Never log it. */
  readonly acme:
    | {
        readonly directory: string
        readonly email: string | undefined
        readonly binding: { readonly keyId: string; readonly key: string } | undefined
        /** Absolute path. */
        readonly caFile: string | undefined
      }
    | undefined
  /** Where a coordinator sends its alerts. Contains secrets. Never log it. */
  readonly alerts: {
    /** Signs the requests to the targets of `p2p alerts add`. */
    readonly webhookSecret?: string
    readonly webhooks: readonly { readonly url: string; readonly secret: string | undefined }[]
    readonly email:
      | {
          readonly host: string
          readonly port: number
          readonly security: 'tls' | 'starttls' | 'none'
          readonly from: string
          readonly to: readonly string[]
          readonly user: string | undefined
          readonly password: string | undefined
        }
      | undefined
    /** Absolute path. */
    readonly script: string | undefined
    readonly heartbeat: string | undefined
  }

  /** Scheduled backups of a coordinator's vault. Contains secrets. Never log it. */
  readonly backup:
    | {
        readonly everyMs: number
        /** Number of backups to retain at each destination. */
        readonly keep: number
        readonly places: readonly BackupTarget[]
        /** Source of the S3 credentials. Defaults to the environment. */
        readonly credentials: { readonly file: string | undefined; readonly secretName: string | undefined }
      }
    | undefined

  /** Used only with several coordinators. */
  readonly etcd: {
    readonly path: string | undefined
    readonly peerPort: number | undefined
    /** Empty if the coordinators run etcd themselves. */
    readonly endpoints: readonly string[]
    /** Absolute paths. */
    readonly caFile: string | undefined
    readonly certFile: string | undefined
    readonly keyFile: string | undefined
  }

  readonly stateDirectory: string
  /** Path of the vault. */
  readonly storagePath: string
  readonly plotFile: string
  readonly servicesDirectory: string
}
