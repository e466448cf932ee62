import { mkdir, open, readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { DeployError, messageOf } from '../../base/errors.ts'
import { VAULT_CHUNK_BYTES, type VaultRequest, type VaultResponse } from '../contract/hosted-vaults.ts'
import { requireFreeSpace, syncDirectory } from './repository-files.ts'

/** One name is enough, because the leader writes one backup at a time and reads it back. An interrupted one is overwritten by the next. */
const INCOMING = 'incoming.partial'

/** Serves the backups of the coordinator's vault that this node stores. They are encrypted, and ordinary files for `p2p storage restore`. */
export async function serveVaults(directory: string, request: VaultRequest): Promise<VaultResponse> {
  try {
    await mkdir(directory, { recursive: true, mode: 0o700 })
    if (request.op === 'list') return { names: await readdir(directory) }
    const path = join(directory, request.name)
    if (request.op === 'read') return { data: (await readChunk(path, request.offset)).toString('base64') }
    await (request.op === 'remove' ? rm(path, { force: true }) : writeChunk(directory, request))
    return {}
  } catch (error) {
    throw new DeployError('P2P_DEPLOY_REFUSED', messageOf(error))
  }
}

async function readChunk(path: string, position: number): Promise<Buffer> {
  await using file = await open(path, 'r')
  const { buffer, bytesRead } = await file.read({ buffer: Buffer.allocUnsafe(VAULT_CHUNK_BYTES), position })
  return buffer.subarray(0, bytesRead)
}

async function writeChunk(
  directory: string,
  { name, offset, data, is_last: isLast }: Extract<VaultRequest, { op: 'write' }>,
): Promise<void> {
  const incoming = join(directory, INCOMING)
  await requireFreeSpace(directory)
  const file = await open(incoming, offset === 0 ? 'w' : 'a', 0o600)
  try {
    if ((await file.stat()).size !== offset) throw new Error(`a part of ${name} is missing`)
    await file.writeFile(data, 'base64')
    if (isLast) await file.sync()
  } finally {
    await file.close()
  }
  if (!isLast) return
  await rename(incoming, join(directory, name))
  await syncDirectory(directory)
}
