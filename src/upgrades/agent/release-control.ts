import type { ReleasePointer, ReleaseVersion } from './release-pointer.ts'

/** A release on this machine's disk. */
export interface ReleaseFiles {
  folder: string
  version: string
  /** The binary of Node.js that it runs on. */
  node: string
}

/** Controls the node's own P2P Core files and process. */
export interface ReleaseControl {
  /** The running release; null if it is the installed release. */
  readonly running: ReleaseVersion | null
  /** Version of the installed release. */
  readonly installed: string
  pointer(): ReleasePointer | undefined
  /**
   * Stores the pointer that says which release to run. The pointer is durable when the method returns.
   * @throws {DeployError} P2P_ARTIFACT_NO_ROOM; Node.js system errors
   */
  save(pointer: ReleasePointer): void
  /** Checks that this process can be replaced by another release. @throws {DeployError} P2P_DEPLOY_REFUSED, including the fix */
  requireReplaceable(): void
  /**
   * Links an unpacked release to its Node.js, and to the dependencies of the installed release.
   * @throws {DeployError} P2P_BUNDLE_DEPENDENCY if a package is missing or has the wrong version, or Node.js is too old; P2P_DEPLOY_REFUSED if
   * that Node.js does not run
   */
  prepare(folder: string): Promise<void>
  /**
   * Returns why a node process could not start with this release and the current config file, if it could not. Never rejects.
   * @param release null for the installed release
   */
  problemOfStarting(release: ReleaseVersion | null): Promise<string | undefined>
  /** Shuts the node down gracefully, then replaces this process with the release named in the stored {@link ReleasePointer}. */
  restart(reason: string): void
}
