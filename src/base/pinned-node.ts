import pinned from './pinned-node.json' with { type: 'json' }

/** The Node.js that this release installs on servers. */
export const PINNED_NODE: {
  version: string
  /** The version of npm that goes with it. */
  npm: string
  /** The npm package and the checksum of the binary, by platform. */
  packages: Record<string, string>
  sha256: Record<string, string>
  /** What a clone downloads on platforms for which npm lacks `version`. Servers never get these. */
  otherVersions: Record<string, string>
} = pinned
