import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { isWebAppManifest } from '../../service/index.ts'

/** The packer words its hints for `manifest.json` and flags. `p2p.yaml` has the manifest's keys, and accepts their JSON values. */
const REPLACEMENTS: readonly [RegExp, string][] = [
  [/"exec" in manifest\.json/g, '"command" in p2p.yaml'],
  [/"ports": \{ "http": 0 \}, "permissions": \{ "net": true \} and /g, '"ports": { "http": 0 } and '],
  [/\{"web":(\{[^{}]*\})\}/g, '"web": $1'],
  [/\b(in|to|unless) manifest\.json/g, '$1 p2p.yaml'],
  [/\bUse --secret\b/g, 'Use "secrets"'],
]

/**
 * Returns a function that words the packer's notes and errors for a service of `p2p.yaml`.
 * @returns undefined if the folder has a manifest, which the texts may be about
 */
export async function hintWording(folder: string | undefined): Promise<((text: string) => string) | undefined> {
  const manifest = folder && (await readFile(join(folder, 'manifest.json'), 'utf8').catch(() => undefined))
  if (manifest !== undefined && !isWebAppManifest(tryParseJson(manifest.trimStart()))) return undefined
  return (text) => REPLACEMENTS.reduce((worded, [pattern, replacement]) => worded.replace(pattern, replacement), text)
}
