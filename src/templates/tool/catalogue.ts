/* Reads a catalogue from git's objects. Nothing is checked out, so no link in it is followed. */
import { spawnSync } from 'node:child_process'
import { z } from 'zod'
import { cutText } from '../../base/text/cut-text.ts'
import { decodeText } from '../../base/text/text-encoding.ts'
import {
  CATALOGUE_PREFIX,
  CATALOGUE_TEMPLATES_MAX,
  type CatalogueRequest,
  type TemplateSummary,
} from '../contract/templates.ts'

const OUTPUT_BYTES_MAX = 32 * 1_024 ** 2
/** In blocks of 512 bytes. Git writes a download to one file. */
const DOWNLOAD_BLOCKS_MAX = 2 ** 19
const META = z.object({ id: z.string(), name: z.string(), description: z.string() }).partial()

function git(args: readonly string[], input = ''): Buffer {
  const script = `ulimit -f ${DOWNLOAD_BLOCKS_MAX}; exec git --git-dir=. -c fetch.unpackLimit=1 -c gc.auto=0 "$@"`
  const { status, stdout, stderr, error } = spawnSync('sh', ['-c', script, 'sh', ...args], {
    input,
    maxBuffer: OUTPUT_BYTES_MAX,
  })
  if (status === 0) return stdout
  throw new Error(
    error?.message ??
      String(stderr)
        .trim()
        .replace(/^(fatal|error): |\.?\n.*/gs, ''),
  )
}

/** Fetches the commit into the current directory, unless it is there. @returns its hash */
export function fetchCatalogue({ url, commit }: CatalogueRequest): string {
  git(['init', '--quiet', '--bare'])
  if (commit !== undefined && readObjects([commit])[0]) return commit
  git(['fetch', '--quiet', '--depth=1', '--no-tags', '--', url, commit ?? 'HEAD'])
  return String(git(['rev-parse', 'FETCH_HEAD'])).trim()
}

/** @returns undefined in the place of a missing one */
function readObjects(names: readonly string[]): (Buffer | undefined)[] {
  const output = git(['cat-file', '--batch=%(objectsize)'], names.map((name) => `${name}\n`).join(''))
  let offset = 0
  return names.map(() => {
    const start = output.indexOf('\n', offset) + 1
    const size = Number(output.toString('utf8', offset, start))
    offset = Number.isNaN(size) ? start : start + size + 1
    return Number.isNaN(size) ? undefined : output.subarray(start, start + size)
  })
}

export function readTemplateFile(commit: string, template: string, file: string): string {
  const [bytes] = readObjects([`${commit}:blueprints/${template.slice(CATALOGUE_PREFIX.length)}/${file}`])
  if (!bytes) throw new Error(`it has no ${file}`)
  return decodeText(bytes).replaceAll('\r\n', '\n')
}

export function listCatalogue(commit: string): TemplateSummary[] {
  const paths = String(git(['ls-tree', '-r', '--name-only', commit, 'blueprints/']))
  const ids = [...paths.matchAll(/^blueprints\/(\w[\w.-]{0,63})\/template\.toml$/gm)].map(([, id = '']) => id)
  if (ids.length === 0) throw new Error('it has no blueprints/NAME/template.toml')
  if (ids.length > CATALOGUE_TEMPLATES_MAX) throw new Error(`it has more than ${CATALOGUE_TEMPLATES_MAX} templates`)
  // Older commits have one list in place of a file for each template.
  const files = ['meta.json', ...ids.map((id) => `blueprints/${id}/meta.json`)]
  const [shared = [], ...own] = readObjects(files.map((path) => `${commit}:${path}`)).map(descriptionsIn)
  return ids.map((id, index) => {
    const { name = id, description = '' } = own[index]?.[0] ?? shared.find((each) => each.id === id) ?? {}
    return {
      name: CATALOGUE_PREFIX + id,
      title: cutText(name, 60),
      description: cutText(description, 200),
      tested: 'no',
    }
  })
}

function descriptionsIn(bytes: Buffer | undefined): z.infer<typeof META>[] {
  try {
    return bytes ? z.array(META).parse([JSON.parse(decodeText(bytes))].flat()) : []
  } catch {
    // The template works without its description.
    return []
  }
}
