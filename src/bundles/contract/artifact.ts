/** SHA-256 of a bundle's bytes, lower-case hex. It identifies the artifact everywhere. */
export type ArtifactDigest = string

/** Placeholder version for unversioned content, such as a static site. Each deployment may have different contents under this version. */
export const UNVERSIONED = '0.0.0'
