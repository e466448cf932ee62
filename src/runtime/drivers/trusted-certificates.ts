import { hash, randomUUID } from 'node:crypto'
import { chmod, mkdir, readFile, rename, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { certificatesDirectoryOf } from '../processes/service-directories.ts'
import type { UseAddresses } from './use-addresses.ts'

/** Node.js and Bun trust the certificates in this file besides the usual authorities. Their drivers verify a server even if TLS is only required. */
export const TRUST_VARIABLE = 'NODE_EXTRA_CA_CERTS'

/**
 * Writes the certificates of a run's databases to a file, which runs with the same certificates share.
 * @param inherited the file that the run would otherwise get from the node, whose certificates are included
 * @returns the path, or undefined if no database has a certificate
 */
export async function writeTrustedCertificates(
  stateDirectory: string,
  uses: UseAddresses,
  inherited?: string,
): Promise<string | undefined> {
  const own = new Set(Object.values(uses).flatMap(({ certificate }) => certificate ?? []))
  if (own.size === 0) return undefined

  const others = inherited ? await readFile(inherited, 'utf8').catch(() => '') : ''
  const text = [...own, others].join('\n')
  const path = join(certificatesDirectoryOf(stateDirectory), `${hash('sha256', text).slice(0, 32)}.pem`)
  if ((await readFile(path, 'utf8').catch(() => undefined)) === text) return path

  // The run may be another user's, whatever the node's umask.
  const fresh = `${path}.${randomUUID()}`
  await mkdir(dirname(path), { recursive: true })
  await chmod(dirname(path), 0o711)
  await writeFile(fresh, text)
  await chmod(fresh, 0o644)
  await rename(fresh, path)
  return path
}
