import { mayHoldCredential } from '../../base/secrets/find-credentials.ts'
import type { Manifest } from '../../service/index.ts'
import { type Change, shorten } from './diff-deployments.ts'

/** The deployment has these settings too, and its changes list them. */
const IN_DEPLOYMENT: ReadonlySet<string> = new Set([
  'name',
  'version',
  'env',
  'release',
  'uses',
  'dependsOn',
  'secrets',
  'managedDatabase',
  'managedBucket',
])
const HIDDEN = '(hidden)'
/** A setting that changes to or from this has a secret's value on its other side. */
const SECRET_REFERENCE = /^\{secret:[\w.-]+\}$/
/** Characters that are shown before the first difference of two long values. */
const CONTEXT = 30

/** Lists the settings that differ between the manifests of two bundles. Plans end up in build logs, so possible secrets are hidden. */
export function diffManifests(before: Manifest, after: Manifest): Change[] {
  const from = settingsOf(before)
  const to = settingsOf(after)
  return [...new Set([...to.keys(), ...from.keys()])]
    .filter((path) => from.get(path) !== to.get(path))
    .sort()
    .map((path) => {
      const texts = [from.get(path), to.get(path)]
      const isSecret = texts.some((text) => SECRET_REFERENCE.test(text ?? ''))
      const [old, next] = texts.map((text) => (isSecret && text && !text.includes('{') ? HIDDEN : masked(path, text)))
      const start = Math.max(0, commonLength(old, next) - CONTEXT)
      const isLong = shorten(old) !== old || shorten(next) !== next
      const shown = (text?: string) => shorten(isLong && start > 0 ? `…${text?.slice(start)}` : text)
      return { path, from: shown(old), to: shown(next) }
    })
}

function settingsOf({ exec, container, config, ...rest }: Manifest): Map<string, string> {
  const { command, args: execArgs = [], ...program } = exec ?? {}
  const { args = [], ...options } = container ?? {}
  const words = command === undefined ? args : [command, ...execArgs]
  const settings = new Map<string, string>()
  const add = (path: string, value: unknown): void => {
    if (Array.isArray(value)) {
      if (value.length > 0)
        settings.set(
          path,
          value.map((word) => (/^\S+$/.test(textOf(word)) ? textOf(word) : JSON.stringify(word))).join(' '),
        )
    } else if (typeof value === 'object' && value !== null) {
      for (const [name, inner] of Object.entries(value)) add(`${path}.${name}`, inner)
    } else if (value !== undefined) settings.set(path, textOf(value))
  }
  const all = { ...rest, command: words, exec: program, container: options, defaultConfig: config }
  for (const [name, value] of Object.entries(all)) if (!IN_DEPLOYMENT.has(name)) add(name, value)
  return settings
}

function textOf(value: unknown): string {
  return typeof value === 'string' ? value : JSON.stringify(value)
}

function masked(path: string, text: string | undefined): string | undefined {
  if (text === undefined) return undefined
  const isNamedByUser = /^(defaultConfig|(exec|container)\.(env|labels|build))\./.test(path)
  if (/^(exec|container)\.files\./.test(path)) return HIDDEN
  if (isNamedByUser && mayHoldCredential(path.slice(path.lastIndexOf('.') + 1), text)) return HIDDEN
  // The rest of a command is hidden too, because a quoted value may consist of several words.
  return text
    .replace(/(:\/\/[^\s:@/]*:)(?!\{secret:)[^\s@]+@/g, `$1${HIDDEN}@`)
    .replace(
      /((?:pass(?:word|wd|phrase)?|pwd|secret|token|key|auth|authorization|bearer)(?:=|:? +))(?!"?[{$]).+/is,
      `$1${HIDDEN}`,
    )
}

function commonLength(a = '', b = ''): number {
  let length = 0
  while (length < a.length && a[length] === b[length]) length++
  return length
}
