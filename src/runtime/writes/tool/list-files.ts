import { createHash, hash } from 'node:crypto'
import { readlinkSync, readSync } from 'node:fs'
import { LINK_DIGEST, LISTED_FILES_MAX, type ListedFile } from '../../contract/listed-files.ts'
import type { FoundItem } from './find-data.ts'
import { type Layer, type LayerEntry, type LayerStack, walk } from './layers.ts'
import { companionsOf, formatOf, enclosingFolders } from './recognise.ts'

const PAGE_FILES = 500
const DIGEST_CHARACTERS = 24
const BUFFER = Buffer.allocUnsafe(1_024 ** 2)

/** Lists what an instance has written to its items, for a comparison with other instances. @throws if that is too much */
export function listPages(overlay: LayerStack, items: readonly FoundItem[], shown: (path: string) => string): string[] {
  const { upper } = overlay
  const digests = new Map<string, string>()
  const add = ({ path, type }: Omit<LayerEntry, 'layer'>): void => {
    if (type === 'other' || digests.has(path)) return
    if (digests.size >= LISTED_FILES_MAX) throw new Error(`It has more than ${LISTED_FILES_MAX} files`)

    for (const folder of enclosingFolders(path)) digests.set(folder, 'folder')
    const digest = type === 'folder' ? type : digestOf(upper, path, type)
    if (digest !== undefined) digests.set(path, digest)
  }

  for (const { files, folder } of items) {
    for (const path of files) add({ path, type: 'file' })
    for (const entry of folder === undefined ? [] : walk([upper], folder, Infinity))
      if (entry.type === 'folder' || !overlay.isUnchanged(entry.path)) add(entry)
  }
  tieDatabases(upper, digests)

  const listed = [...digests].map(([path, digest]): ListedFile => [shown(path), digest])
  const pages: string[] = []
  for (let start = 0; start < listed.length; start += PAGE_FILES)
    pages.push(JSON.stringify(listed.slice(start, start + PAGE_FILES)))
  return pages
}

/** A database's digest covers all its files, because those of two instances must never be mixed. */
function tieDatabases(upper: Layer, digests: Map<string, string>): void {
  const tied = new Map<string, string>()
  for (const [path, digest] of digests) {
    const isFile = digest !== 'folder' && !digest.startsWith(LINK_DIGEST)
    const format = isFile ? formatOf(path, upper.head(path)) : undefined
    if (!format) continue

    const place = format.name ? path.replace(format.name, '') : path
    const parts =
      format.layout === 'folder'
        ? [...digests.keys()].filter((other) => place === '' || other.startsWith(`${place}/`)).sort()
        : [path, ...companionsOf(path, format.kind)]
    const whole = JSON.stringify(parts.map((part) => [part, digests.get(part)]))
    tied.set(path, hash('sha256', whole, 'base64url').slice(0, DIGEST_CHARACTERS))
  }
  for (const [path, digest] of tied) digests.set(path, digest)
}

/** @returns undefined if the file has vanished */
function digestOf(layer: Layer, path: string, type: 'file' | 'link'): string | undefined {
  if (type === 'link') return layer.at(path, (pinned) => LINK_DIGEST + readlinkSync(pinned, 'latin1'))

  return layer.withFile(path, (descriptor) => {
    const content = createHash('sha256')
    for (let count = readSync(descriptor, BUFFER); count > 0; count = readSync(descriptor, BUFFER))
      content.update(BUFFER.subarray(0, count))
    return content.digest('base64url').slice(0, DIGEST_CHARACTERS)
  })
}
