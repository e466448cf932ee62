import { dirname } from 'node:path'
import { utf8 } from '../base/binary/bytes.ts'
import { StorageError } from '../base/errors.ts'
import type { Files } from '../base/files.ts'
import type { Random } from '../base/random.ts'
import { isDiskFull, systemCode } from '../base/system/system-errors.ts'
import { plotFingerprint, plotPassword } from './key-derivation.ts'
import { diskFull } from './vault-file.ts'
import { checkPlot, generatePlot, PLOT_CHARACTERS } from './vault/plot.ts'

/** A validated key file, with the password and fingerprint derived from it. */
export interface Plot {
  path: string
  /** A 100-character password that unlocks the vault. The join key is also derived from this password. */
  password: string
  /** Sixteen hex digits in groups of four. The fingerprint is safe to display, and is the same on all nodes that share this key file. */
  fingerprint: string
}

/** The steps of {@link createPlot}, in order. Only the derivation (PBKDF2) takes noticeable time. */
export type PlotStep = 'generating' | 'checking' | 'writing' | 'deriving'

export interface CreatePlotOptions {
  path: string
  /** Called when a step begins. */
  onProgress?: (step: PlotStep) => void
  signal?: AbortSignal
}

/**
 * Creates a key file that only its owner can read, and derives its password.
 * @throws {StorageError} P2P_STORAGE_EXISTS if the file exists; P2P_STORAGE_FULL
 */
export async function createPlot(
  { files, random }: { files: Files; random: Random },
  { path, onProgress = () => {}, signal }: CreatePlotOptions,
): Promise<Plot> {
  signal?.throwIfAborted()
  onProgress('generating')
  const text = generatePlot(random)
  onProgress('checking')
  checkPlot(text, path)
  onProgress('writing')
  await writePlot(files, path, text)
  signal?.throwIfAborted()
  onProgress('deriving')
  return derivePlot(path, text)
}

/**
 * Reads a key file and derives its password.
 * @throws {StorageError} as {@link readPlot}
 */
export async function openPlot(files: Files, path: string): Promise<Plot> {
  return derivePlot(path, await readPlot(files, path))
}

/**
 * Reads and validates a key file.
 * @throws {StorageError} P2P_STORAGE_PLOT_MISSING, P2P_STORAGE_PLOT_PERMISSIONS, P2P_STORAGE_PLOT_INVALID
 */
export async function readPlot(files: Files, path: string): Promise<string> {
  const facts = await files.facts(path)
  if (!facts) throw new StorageError('P2P_STORAGE_PLOT_MISSING', `There is no key file at ${path}`, { path })
  if ((facts.mode & 0o077) !== 0) throw exposedFileError(path, facts.mode)
  if (facts.sizeBytes !== PLOT_CHARACTERS) {
    const message = `${path} is not a valid key file: it has ${facts.sizeBytes} bytes but must have ${PLOT_CHARACTERS}. Restore an exact copy from its backup`
    throw new StorageError('P2P_STORAGE_PLOT_INVALID', message, { path, bytes: facts.sizeBytes })
  }
  const text = Buffer.from(await files.readFile(path)).toString('latin1')
  checkPlot(text, path)
  return text
}

/**
 * Writes a new key file with mode 0600. The file is made durable before it is used to encrypt anything.
 * @throws {StorageError} P2P_STORAGE_EXISTS, P2P_STORAGE_FULL
 */
export async function writePlot(files: Files, path: string, text: string): Promise<void> {
  await files.makeDirectory(dirname(path))
  try {
    const file = await files.open(path, 'wx')
    try {
      await file.write(0, utf8(text))
      await file.sync()
    } catch (error) {
      await files.remove(path)
      throw error
    } finally {
      await file.close()
    }
    await files.syncDirectory(dirname(path))
  } catch (error) {
    if (isDiskFull(error)) throw diskFull(path, error)
    if (systemCode(error) !== 'EEXIST') throw error
    const message = `${path} already exists. Move that file away only if you are sure that no vault needs it as its key`
    throw new StorageError('P2P_STORAGE_EXISTS', message, { path })
  }
}

async function derivePlot(path: string, text: string): Promise<Plot> {
  const password = await plotPassword(text)
  return { path, password, fingerprint: plotFingerprint(password) }
}

function exposedFileError(path: string, mode: number): StorageError {
  const shown = mode.toString(8)
  const message = `${path} is accessible to other users (mode ${shown}). Anyone who can read it can open the vault and join the cluster. Run: chmod 600 ${path}`
  return new StorageError('P2P_STORAGE_PLOT_PERMISSIONS', message, { path, mode: shown })
}
