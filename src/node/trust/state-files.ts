import { dirname, join } from 'node:path'
import { utf8 } from '../../base/binary/bytes.ts'
import type { Files } from '../../base/files.ts'
import { systemFiles } from '../../platform/index.ts'
import { hideFolderFromGit, hideFromGit, hideFromRepository } from '../../storage/index.ts'
import { formatMachineJoinSecret, type MachineJoinSecret, parseMachineJoinSecret } from '../../pki/index.ts'
import { replaceFile } from '../../platform/os/index.ts'

/** Contents of the operator credential file (`operator.json`). The user who runs a coordinator signs in with this file. */
export interface OperatorFile {
  url: string
  cluster: string
  /** Root certificate, PEM. */
  ca_certificate: string
  credential: string
}

const OPERATOR_FILE = 'operator.json'
const PACKAGE_FILE = 'package.json'
const MACHINE_JOIN_FILE = 'host-join.secret'
/** Names of the files and directories that a node creates in its state directory. */
const STATE_NAMES =
  /^(artifacts|audit|backup|bundles|etcd|events|log-spool|logs|metrics|node\.log|program|services|vault|operator\.json|package\.json|host-join\.secret)\b/
/** Patterns for the secret files, used when the directory also holds unrelated files. */
const SECRET_PATTERNS = [`/${OPERATOR_FILE}*`, `/${MACHINE_JOIN_FILE}*`, '/vault*']

/** Makes Git ignore the node's state files and its key file. */
export async function hideStateFromGit(files: Files, stateDirectory: string, plotFile: string): Promise<void> {
  await hideFolderFromGit(files, stateDirectory, { isOwn: (name) => STATE_NAMES.test(name), secrets: SECRET_PATTERNS })
  if (await files.facts(plotFile).catch(() => undefined)) await hideFromGit(files, plotFile)
}

/**
 * Node.js and npm apply the nearest package.json to code that has none, so apps and builds would inherit `"type": "module"` from a project that
 * contains the state directory. An empty package.json ends that search. Without such a project none is written, because npm would install beside it.
 */
export async function endPackageScope(files: Files, stateDirectory: string): Promise<void> {
  const hasPackage = async (folder: string): Promise<boolean> =>
    (await files.facts(join(folder, PACKAGE_FILE)).catch(() => undefined)) !== undefined
  if (await hasPackage(stateDirectory)) return

  for (let folder = stateDirectory; folder !== dirname(folder); folder = dirname(folder))
    if (await hasPackage(dirname(folder))) return writePrivately(files, join(stateDirectory, PACKAGE_FILE), '{}\n')
}

export function operatorFilePath(stateDirectory: string): string {
  return join(stateDirectory, OPERATOR_FILE)
}

/** @returns undefined if the file is missing or corrupt; the coordinator then writes a new file */
export async function readOperatorFile(files: Files, stateDirectory: string): Promise<OperatorFile | undefined> {
  try {
    return JSON.parse(Buffer.from(await files.readFile(operatorFilePath(stateDirectory))).toString('utf8'))
  } catch {
    return undefined
  }
}

export async function writeOperatorFile(files: Files, stateDirectory: string, content: OperatorFile): Promise<void> {
  await writePrivately(files, operatorFilePath(stateDirectory), `${JSON.stringify(content, null, 2)}\n`)
}

/** Deletes the files that only a coordinator has. */
export async function removeCoordinatorFiles(files: Files, stateDirectory: string): Promise<void> {
  for (const name of [OPERATOR_FILE, MACHINE_JOIN_FILE]) await files.removeTree(join(stateDirectory, name))
}

/**
 * Writes the local join secret. Workers can use it to join if they run on this machine as the same user. The secret changes every time the
 * coordinator starts.
 */
export async function writeMachineJoinSecret(
  files: Files,
  stateDirectory: string,
  secret: MachineJoinSecret,
): Promise<void> {
  await writePrivately(files, join(stateDirectory, MACHINE_JOIN_FILE), formatMachineJoinSecret(secret))
}

/**
 * Finds the join secret of a coordinator whose state directory is next to this node's state directory, such as `data/coordinator` next to
 * `data/worker`. If there are several secrets, the newest is used. Files that other users can read or write are ignored.
 */
export async function findMachineJoinSecret(
  files: Files,
  stateDirectory: string,
): Promise<MachineJoinSecret | undefined> {
  const parent = dirname(stateDirectory)
  const siblings = await files.list(parent).catch(() => [])
  const found: { path: string; modifiedMs: number }[] = []
  for (const name of siblings) {
    const path = join(parent, name, MACHINE_JOIN_FILE)
    const facts = await files.facts(path).catch(() => undefined)
    if (facts && (facts.mode & 0o077) === 0) found.push({ path, modifiedMs: facts.modifiedMs })
  }
  const newest = found.toSorted((a, b) => b.modifiedMs - a.modifiedMs)[0]
  if (!newest) return undefined
  return parseMachineJoinSecret(Buffer.from(await files.readFile(newest.path)).toString('utf8'))
}

/** Makes Git ignore a file that a command writes to a user-chosen path. */
export function keepOutOfRepository(path: string): Promise<void> {
  return hideFromRepository(systemFiles, path)
}

/**
 * Replaces the file atomically and makes it readable only by its owner. A file that is already up to date is not rewritten, so the call then
 * succeeds even on a full disk.
 */
async function writePrivately(files: Files, path: string, text: string): Promise<void> {
  const existing = await files.readFile(path).catch(() => undefined)
  const isPrivate = (((await files.facts(path))?.mode ?? 0o777) & 0o077) === 0
  if (isPrivate && existing && Buffer.from(existing).equals(utf8(text))) return
  await replaceFile(files, path, utf8(text))
  await files.syncDirectory(dirname(path))
}
