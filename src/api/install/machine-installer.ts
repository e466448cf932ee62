import type { Readable } from 'node:stream'
import type { Architecture } from '../../base/system/architecture.ts'

/** A P2P Core release being downloaded by a machine. */
export interface ReleaseDownload {
  sizeBytes: number
  /** SHA-256 of the content, lower-case hex. */
  digest: string
  /** A gzipped tar archive. */
  content: Readable
}

/** Installs P2P Core on machines that have only a shell and curl. Coordinator only. */
export interface MachineInstaller {
  /** Returns the pins of this coordinator's current and next keys, in curl's `sha256//…` format. */
  keyPins(): Promise<string[]>
  /**
   * Checks whether this coordinator's installation would run on other machines. Returns undefined if it would, and otherwise the reason and
   * how to fix it.
   */
  obstacle(): Promise<string | undefined>
  /**
   * Returns the script that installs P2P Core and joins the cluster.
   * @param address HOST:PORT at which the machine reaches this coordinator
   */
  script(address: string): Promise<string>
  /**
   * @param credential derived from a join token, which is not consumed
   * @param architecture defaults to the coordinator's
   * @throws {DeployError} P2P_DEPLOY_REFUSED if the coordinator cannot get that build
   * @throws {PkiError} P2P_PKI_TOKEN_INVALID, P2P_PKI_TOKEN_EXPIRED, P2P_PKI_TOKEN_USED_UP, P2P_PKI_BUSY
   */
  download(credential: string, architecture?: Architecture): Promise<ReleaseDownload>
  /** Like {@link download}, for a caller that has signed in. */
  release(architecture?: Architecture): Promise<ReleaseDownload>
}
