import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import type { TestContext } from 'node:test'
import type { StoredLayer } from '../../../../src/bundles/contract/artifact-uploads.ts'
import type { LocalImage } from '../../../../src/builds/packing/pack-container.ts'

/** Creates a folder named `shop` with these files. Its parent is temporary too. */
export function folderWith(t: TestContext, files: Readonly<Record<string, string>>): string {
  const folder = join(mkdtempSync(join(tmpdir(), 'p2p-image-')), 'shop')
  t.after(() => rmSync(dirname(folder), { recursive: true }))
  mkdirSync(folder)
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), text)
  }
  return folder
}

/** Returns an image with this `config` section and these layers. */
export function imageWith(config: object, layers: StoredLayer[] = []): LocalImage {
  const rootfs = { type: 'layers', diff_ids: layers.map(({ diffId }) => `sha256:${diffId}`) }
  return {
    config: JSON.stringify({ os: 'linux', architecture: 'amd64', config, rootfs }, undefined, 1),
    isJob: false,
    upload: async () => layers,
  }
}
