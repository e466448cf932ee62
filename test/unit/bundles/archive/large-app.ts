import { readFile } from 'node:fs/promises'
import { utf8 } from '../../../../src/base/binary/bytes.ts'
import { generatedFile } from '../../../../src/bundles/archive/packed-file.ts'
import { type PackedBundle, packFiles } from '../../../../src/bundles/archive/write-bundle.ts'
import type { BaseBundle } from '../../../../src/bundles/contract/artifact-uploads.ts'
import { sha256 } from './support.ts'

/** Contents by path. A file is executable if it starts with `#!x`. */
export type AppFiles = Record<string, string>

/** Returns enough files for segments, a thread and a spare copy. */
export function largeApp(): AppFiles {
  const files: AppFiles = { 'main.js': 'one' }
  for (let i = 0; i < 1_400; i++) files[`lib/p${i % 40}/file-${i}.js`] = sha256(utf8(String(i))).repeat(12)
  return files
}

export async function packApp(
  output: string,
  files: AppFiles,
  { base, service = 'greeter' }: { base?: BaseBundle | undefined; service?: string } = {},
): Promise<PackedBundle & { bytes: Buffer }> {
  const sorted = Object.keys(files)
    .sort()
    .map((path) => generatedFile(path, utf8(files[path] as string), files[path]?.startsWith('#!x')))
  const version = '1.2.3'
  const kind = 'process' as const
  const about = { service, version, kind, manifest: { name: service, version, kind } }
  const packed = await packFiles(sorted, about, output, undefined, { baseOf: async () => base })
  return { ...packed, bytes: await readFile(output) }
}
