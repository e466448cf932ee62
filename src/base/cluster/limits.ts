/* The limits that a growing cluster can reach. `npm run docs` lists them in docs/reference/limits.md. */

const KIB = 1_024
const MIB = 1_024 * KIB

export interface Limit {
  max: number
  /** What is counted, in the plural. */
  noun: string
  isBytes?: true
  /** Further facts for the manual. */
  note?: string
  remedy: string
}

export const CLUSTER_LIMITS = {
  services: {
    max: 2_000,
    noun: 'services',
    note: 'Includes jobs, databases, stopped services and previews',
    remedy: 'Remove unused previews, services or projects',
  },
  settings: {
    max: 12 * MIB,
    noun: 'service settings',
    isBytes: true,
    note: "Each service's variables, configuration and the names of its secrets",
    remedy: 'Move large variables and configuration values into files or secrets',
  },
  secrets: {
    max: 20_000,
    noun: 'secrets',
    note: 'A database takes three',
    remedy: 'Delete an unused secret: p2p secrets delete NAME',
  },
  // This is a quarter of the vault, which also needs space for deployments and certificates.
  secretValues: {
    max: 64 * MIB,
    noun: 'secret values',
    isBytes: true,
    note: 'Includes the last five versions of each',
    remedy: 'Delete an unused secret: p2p secrets delete NAME',
  },
  hosts: {
    max: 2_000,
    noun: 'hosts',
    note: 'Each path and redirect counts',
    remedy: 'Remove an unused host: p2p hosts remove HOST',
  },
  hostSettings: {
    max: 2 * MIB,
    noun: 'host settings',
    isBytes: true,
    remedy: 'Shorten the headers and address lists of hosts',
  },
  repositories: {
    max: 1_000,
    noun: 'repositories',
    note: 'Includes stored project files. Above 200, each is polled less often',
    remedy: 'Disconnect an unused repository: p2p repos remove PROJECT',
  },
  artifacts: {
    max: 32_768,
    noun: 'bundles and image layers',
    note: 'On each node. `artifact_store_max_mb` limits their size',
    remedy: 'Remove unused services or previews, or lower service_versions_kept',
  },
  users: { max: 1_000, noun: 'users', remedy: 'Remove an unused account: p2p users remove NAME' },
  serviceAccounts: {
    max: 2_000,
    noun: 'service accounts',
    remedy: 'Remove an unused account: p2p users remove NAME',
  },
  // All of them are stored in one value of 1 MiB.
  alertTargets: {
    max: 1_000,
    noun: 'alert targets of projects',
    note: 'A target counts once for every 1,000 bytes',
    remedy: 'Remove an unused target: p2p alerts remove NAME',
  },
  silences: { max: 500, noun: 'silences', remedy: 'End a silence: p2p alerts silence --end ID' },
  domainGrants: {
    max: 2_000,
    noun: 'domain grants',
    remedy: 'Revoke a grant: p2p hosts revoke DOMAIN --project NAME',
  },
  zones: {
    max: 32,
    noun: 'DNS zones',
    remedy: 'Remove a zone, and manage its records yourself: p2p zones remove ZONE',
  },
  gateways: { max: 16, noun: 'gateways', remedy: 'Remove a gateway: p2p gateways remove NODE' },
  vault: {
    max: 256 * MIB,
    noun: 'stored state',
    isBytes: true,
    note: "The vault of a single coordinator. With several, etcd's quota applies",
    remedy: 'Delete unused projects and secrets',
  },
} as const satisfies Record<string, Limit>

export const NODE_LIMITS = {
  // Gateways find a service through its node's gossip record, which holds 32 KiB.
  running: {
    max: 200,
    noun: 'running services',
    note: 'Jobs and further instances do not count. A service counts more if its name and version exceed 36 characters',
    remedy: 'Add a node, or move or remove services',
  },
  // The rest of a plan is kept for what the planner does not count, such as release commands and leases.
  plan: {
    max: 2.5 * MIB,
    noun: 'planned services',
    isBytes: true,
    note: 'The settings of each service and job, plus 0.5 to 1 KiB',
    remedy: 'Add a node, move or remove services, or move large values into files in their bundles',
  },
} as const satisfies Record<string, Limit>

/** Metrics also cover the built-in services. */
export const MEASURED_SERVICES_MAX = CLUSTER_LIMITS.services.max + 48

/** The methods of one service whose calls a trial compares. */
export const MEASURED_METHODS_MAX = 64
