import type { RunNodeOptions } from '../node/index.ts'
import type { StorageTools } from './storage-tools.ts'

/** The entry points of `node/` that commands use. */
export interface NodeRunner {
  /** Runs a node until it is stopped or fails. @returns the process exit code */
  runNode(options: RunNodeOptions): Promise<number>
  /**
   * Replaces this process with the release and Node.js that an upgrade selected for this node. If the process is replaced, this call never returns.
   * @param say receives a message for the user if the selected release is not being used
   */
  runSelectedRelease(stateDirectory: string, say: (text: string) => void): Promise<void>
  /** Reloads the node that uses this state directory, and waits until it is ready again. @throws {CliError} */
  requestReload(stateDirectory: string, onWait?: (text: string) => void): Promise<void>
  createStorageTools(): StorageTools
  /** If the file is in a git repository, adds it to that repository's local exclude list. */
  keepOutOfRepository(file: string): Promise<void>
}
