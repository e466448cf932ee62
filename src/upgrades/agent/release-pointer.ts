import { valid } from 'semver'
import { z } from 'zod'
import { tryParseJson } from '../../base/json/parse-json.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'

/** A release delivered by an upgrade, as an unpacked bundle. */
export type ReleaseVersion = z.infer<typeof RELEASE>

/** Records which release a node runs. Stored as `program.json` in the state directory. `null` means the installed release. */
export type ReleasePointer = z.infer<typeof POINTER>

/** Maximum number of times that an unconfirmed release is started before it is rolled back. */
export const RELEASE_STARTS_MAX = 2

const RELEASE = z.strictObject({
  digest: z.string().regex(/^[0-9a-f]{64}$/),
  version: z.string().refine((version) => valid(version) === version),
})

const POINTER = z.strictObject({
  format: z.literal(1),
  /** The version that was installed when this pointer was written. If another version is installed now, P2P Core has been reinstalled since. */
  installed: z.string(),
  /** Key of the upgrade that wrote this pointer. */
  upgrade: z.string(),
  current: RELEASE.nullable(),
  previous: RELEASE.nullable(),
  /** Number of times `current` has been started without being confirmed. */
  attempts: z.int().min(0),
  /** Whether `current` has been healthy for long enough. Once it is confirmed, a crash no longer triggers a rollback. */
  isConfirmed: z.boolean(),
  /** Whether other members were reachable before the switch. If so, `current` is confirmed only once the node can reach another member again. */
  hadCompany: z.boolean(),
  /** The release that failed and was rolled back, with the reason. */
  failed: RELEASE.extend({ reason: z.string() }).optional(),
})

/** Parses a stored pointer. @returns undefined if the text is not a valid pointer in this format */
export function parsePointer(text: string): ReleasePointer | undefined {
  return POINTER.safeParse(tryParseJson(text)).data
}

/** Facts that are known when a node's process starts. */
export interface StartFacts {
  /** Version of the installed release. */
  installed: string
  /** Set if the selected release has just exited without being confirmed. Describes why it exited. */
  failure: string | undefined
  /** Whether a release's directory exists. */
  isThere: (digest: ArtifactDigest) => boolean
}

export interface StartDecision {
  /** The release to run; null for the installed release. */
  run: ReleaseVersion | null
  /** The pointer to store before running the release; undefined to delete it. */
  pointer: ReleasePointer | undefined
  /** Human-readable reason why the selected release is not being run. */
  why?: string
}

/** Decides which release a starting process runs, and returns the updated pointer. */
export function releaseToStart(pointer: ReleasePointer | undefined, facts: StartFacts): StartDecision {
  if (!pointer) return { run: null, pointer: undefined }
  const { current, installed, isConfirmed } = pointer
  if (installed !== facts.installed) {
    const why = `The installed version changed from ${installed} to ${facts.installed}. The new version replaces any release delivered by p2p upgrade`
    return { run: null, pointer: undefined, why }
  }
  if (!current) return { run: null, pointer }
  const fault = faultOf(pointer, current, facts)
  if (fault !== undefined) return rollBack(pointer, current, fault, facts)
  return { run: current, pointer: isConfirmed ? pointer : { ...pointer, attempts: pointer.attempts + 1 } }
}

function faultOf(
  { isConfirmed, attempts }: ReleasePointer,
  { digest }: ReleaseVersion,
  { failure, isThere }: StartFacts,
): string | undefined {
  if (!isThere(digest)) return 'its directory is missing'
  if (isConfirmed) return undefined
  if (failure !== undefined) return failure
  return attempts >= RELEASE_STARTS_MAX ? `it did not become healthy after ${attempts} starts` : undefined
}

function rollBack(
  pointer: ReleasePointer,
  current: ReleaseVersion,
  reason: string,
  { installed, isThere }: StartFacts,
): StartDecision {
  const { previous } = pointer
  const back = previous && previous.digest !== current.digest && isThere(previous.digest) ? previous : null
  return {
    run: back,
    pointer: rolledBack(pointer, back, reason),
    why: `Version ${current.version} failed: ${reason}. Rolling back to version ${back?.version ?? installed}`,
  }
}

/** Returns a pointer that records why its current release failed, and selects `back` instead. */
export function rolledBack(pointer: ReleasePointer, back: ReleaseVersion | null, reason: string): ReleasePointer {
  const failed = pointer.current ? { ...pointer.current, reason } : undefined
  return { ...pointer, current: back, previous: null, attempts: 0, isConfirmed: true, failed }
}

/** Returns a pointer that selects `next` as the release to run when the node restarts. */
export function switchedTo(
  next: ReleaseVersion,
  from: { installed: string; upgrade: string; running: ReleaseVersion | null; hadCompany: boolean },
): ReleasePointer {
  const { installed, upgrade, running: previous, hadCompany } = from
  return { format: 1, installed, upgrade, current: next, previous, attempts: 0, isConfirmed: false, hadCompany }
}

/** Returns the pointer with its current release marked as confirmed. */
export function confirmPointer(pointer: ReleasePointer): ReleasePointer {
  return { ...pointer, attempts: 0, isConfirmed: true, failed: undefined }
}
