import { dirname } from 'node:path'
import { toHex, utf8 } from '../../base/binary/bytes.ts'
import type { Files } from '../../base/files.ts'
import type { Random } from '../../base/random.ts'

const ID_BYTES = 16

/**
 * Reads or creates the installation ID, which identifies the disk that holds this node's service data. The ID is stored next to the data and
 * is not part of vault backups, so a machine that is reinstalled under its old name gets a different ID.
 * @throws {Error} if the disk is full or not writable
 */
export async function installationId(needs: { files: Files; random: Random }, file: string): Promise<string> {
  const { files, random } = needs
  const known = await readId(files, file)
  if (known !== undefined) return known
  const id = toHex(random.bytes(ID_BYTES))
  await files.makeDirectory(dirname(file))
  const created = await files.open(file, 'rw')
  try {
    await created.truncate(0)
    await created.write(0, utf8(id))
    await created.sync()
  } finally {
    await created.close()
  }
  return id
}

/** @returns undefined if the file is missing, or incomplete after a power failure */
async function readId(files: Files, file: string): Promise<string | undefined> {
  if (!(await files.facts(file))) return undefined
  const text = Buffer.from(await files.readFile(file)).toString('latin1')
  return /^[\da-f]{32}$/.test(text) ? text : undefined
}
