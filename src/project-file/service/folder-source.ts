import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { ApiDeployRequest } from '../../api/types.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { decodeText } from '../../base/text/text-encoding.ts'
import { SOURCE_CHARACTERS_MAX } from '../../deploy/contract/source.ts'
import { git, isInCheckout } from '../../builds/packing/git.ts'

export type DeploySource = NonNullable<ApiDeployRequest['source']>

const SUBJECT_CHARACTERS_MAX = 100

const nameInJson = (text: string): unknown => (JSON.parse(text) as { name?: unknown }).name
const nameInToml = (text: string): unknown =>
  /^\[(?:project|tool\.poetry|package)\]\s*\n(?:(?!\[).*\r?\n)*?name\s*=\s*["']([^"']+)/m.exec(text)?.[1]

/** The files that name a package, in the order they are tried. */
const PACKAGE_FILES: Readonly<Record<string, (text: string) => unknown>> = {
  'package.json': nameInJson,
  'pyproject.toml': nameInToml,
  'Cargo.toml': nameInToml,
  'composer.json': nameInJson,
  'go.mod': (text) => /^module\s+(\S+)/m.exec(text)?.[1],
}

/**
 * Reads where a folder comes from. Never rejects: whatever cannot be read is omitted.
 * @param folder an absolute path
 * @returns undefined if the folder has no package name and is not in a git checkout
 */
export async function readSource(folder: string): Promise<DeploySource | undefined> {
  const [name, checkout] = await Promise.all([packageName(folder), readCheckout(folder)])
  const known = Object.entries({ package: name, ...checkout }).filter(
    ([, value]) => value === true || (typeof value === 'string' && value && value.length <= SOURCE_CHARACTERS_MAX),
  )
  return known.length > 0 ? Object.fromEntries(known) : undefined
}

async function packageName(folder: string): Promise<string | undefined> {
  for (const [file, nameIn] of Object.entries(PACKAGE_FILES)) {
    const name = await readFile(join(folder, file))
      .then((bytes) => nameIn(decodeText(bytes)))
      .catch(() => undefined)
    if (typeof name === 'string' && name !== '') return name
  }
  return undefined
}

async function readCheckout(folder: string): Promise<DeploySource> {
  if (!isInCheckout(folder)) return {}
  const read = (...args: string[]): Promise<string | undefined> => git(folder, ...args).catch(() => undefined)
  const [commit, subject, prefix, changes, remotes] = await Promise.all([
    read('rev-parse', '--verify', 'HEAD'),
    read('log', '--max-count=1', '--no-show-signature', '--format=%s'),
    read('rev-parse', '--show-prefix'),
    read('status', '--porcelain', '--untracked-files=normal', '--', '.'),
    read('remote'),
  ])
  const names = remotes?.split('\n') ?? []
  const name = names.includes('origin') ? 'origin' : names[0]
  const remote = name ? remoteName((await read('remote', 'get-url', '--', name)) ?? '') : undefined
  const path = prefix?.replace(/\/$/, '')
  return {
    remote,
    ...(remote && { path }),
    ...(commit && {
      commit,
      subject: subject && cutText(subject, SUBJECT_CHARACTERS_MAX),
      is_modified: changes !== '',
    }),
  }
}

/**
 * Reduces a remote's URL to `host/path`, which has no credentials and is the same for SSH and HTTPS.
 * @returns undefined for a path on this machine, which identifies nothing on another
 */
function remoteName(address: string): string | undefined {
  const [, host, path] = /^(?:.*@)?([^/:@]{2,}):(?!:)(.+)$/.exec(address) ?? []
  const url = URL.parse(address.includes('://') ? address : host ? `ssh://${host}/${path}` : '')
  if (!url?.hostname || url.protocol === 'file:') return undefined
  const name = `${url.hostname.toLowerCase()}/${url.pathname.replace(/^\/+/, '')}`.replace(/(\.git)?\/*$/, '')
  // A password with an unescaped slash makes the rest of the credentials look like a path.
  return name.includes('@') ? undefined : name
}
