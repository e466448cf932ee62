import { hash } from 'node:crypto'
import { bundleError } from '../../bundles/archive/bundle-error.ts'
import { type ReadBundleOptions, readBundle } from '../../bundles/archive/read-bundle.ts'
import { SOURCE_SETTINGS_PATH } from '../../bundles/contract/build.ts'
import type { SourceSettings } from './pack-source.ts'

const SETTINGS_BYTES_MAX = 1_024 * 1_024

/** @returns the text of a source bundle's settings, and a hash of what the build sees, which is equal for services from one folder */
export async function readSourceBundle(
  content: AsyncIterable<Uint8Array>,
  options: Pick<ReadBundleOptions, 'digest' | 'sizeBytes' | 'signal'>,
): Promise<{ filesId: string; settings: string } & Pick<SourceSettings, 'outer' | 'steps'>> {
  const parts: Uint8Array[] = []
  const { files } = await readBundle(content, {
    ...options,
    skips: (segment) => !segment.some(({ path }) => path === SOURCE_SETTINGS_PATH),
    async onFile({ path, sizeBytes }, own) {
      const isWanted = path === SOURCE_SETTINGS_PATH && sizeBytes <= SETTINGS_BYTES_MAX
      for await (const part of own) if (isWanted) parts.push(Buffer.from(part))
    },
  })
  if (parts.length === 0) throw bundleError('P2P_BUNDLE_INVALID', 'build', undefined, 'is not the source of a build.')
  const settings = Buffer.concat(parts).toString()
  const { links, outer, steps } = JSON.parse(settings) as SourceSettings
  const seen = files.filter(({ path }) => path !== SOURCE_SETTINGS_PATH)
  return {
    filesId: hash('sha256', JSON.stringify(outer ? [seen, links, outer] : [seen, links])),
    settings,
    outer,
    steps,
  }
}
