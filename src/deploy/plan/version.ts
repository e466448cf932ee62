import semver from 'semver'
import { UNVERSIONED } from '../../bundles/contract/artifact.ts'

/** Whether `to` is older than `from` according to Semantic Versioning 2.0.0. False if either is not a valid version. */
export function versionGoesBackwards(from: string, to: string): boolean {
  if (to === UNVERSIONED) return false
  const before = semver.parse(from)
  const after = semver.parse(to)
  return before !== null && after !== null && semver.lt(after, before)
}

/**
 * Whether the version numbers imply compatibility: the same major version or, below 1.0.0, the same minor version (Semantic Versioning 2.0.0,
 * rules 4 and 8). False if either is not a valid version.
 */
export function promisesCompatibility(from: string, to: string): boolean {
  if (to === UNVERSIONED) return false
  const before = semver.parse(from)
  const after = semver.parse(to)
  if (!before || !after || before.major !== after.major) return false
  return before.major > 0 || before.minor === after.minor
}
