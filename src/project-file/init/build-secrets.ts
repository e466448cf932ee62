/* Keeps the credentials in another platform's build settings out of p2p.yaml, and out of the image. */
import { looksLikeSecret } from '../../base/text/variables.ts'
import { buildSecretNames, buildSettings } from '../project/build-key.ts'
import type { Draft, Proposal } from './proposal.ts'

export const BUILD_SECRETS_MAX = 8
/** Builds also sign in to package registries, as with COMPOSER_AUTH, GITHUB_PAT or Bundler's BUNDLE_GEMS__EXAMPLE__COM. */
const REGISTRY_NAME =
  /(^|_)(PAT|AUTHTOKEN|(SSH|DEPLOY|LICEN[CS]E|AUTH)_KEY|(COMPOSER|NPM\w*)_AUTH)$|^BUNDLE_(?!BUILD_|MIRROR_)\w+__/i
/** A token of npm, a line of .npmrc, or a git URL with a token in place of the user's name. */
const REGISTRY_VALUE = /^npm_[a-z\d]{30}|_auth(Token)?[= ]\w|:\/\/(gh[pousr]_|github_pat_|glpat-)/i
/** `NAME=VALUE` in a shell command, unless the value expands a variable. */
const LITERAL_ASSIGNMENT = /(?<=^|\s)([A-Za-z_]\w*)=('[^']*'|"[^"$]*"|[^\s"'$]+)(?=\s|$)/g

/** Whether a build's argument or variable probably holds a credential. */
export function isBuildSecret(name: string, value: string): boolean {
  if (value === '') return false
  return looksLikeSecret(name, value) || REGISTRY_NAME.test(name) || REGISTRY_VALUE.test(value)
}

/** Has a node build the service with a secret of the project, and tells the user to set it. */
export function requireBuildSecret(proposal: Proposal, draft: Draft, name: string): void {
  addBuildSecrets(draft, [name])
  proposal.buildSecrets.add(name)
  proposal.askForSecret(draft, name)
}

/** Gives a build the keys that its framework writes into the server, and names the values that no build can have. */
export function proposeInlinedVariables(
  { guesses, warnings }: Proposal,
  draft: Draft,
  inlined: readonly string[],
): void {
  const { key, keys } = draft
  if (!keys.build || draft.dockerfile !== undefined) return

  // A deploy names the secrets that do not fit.
  const room = Math.max(0, BUILD_SECRETS_MAX - buildSecretNames(buildSettings(keys.build) ?? {}).length)
  const secrets = inlined.filter((name) => keys.secrets?.[name] !== undefined).slice(0, room)
  if (secrets.length > 0) {
    addBuildSecrets(draft, secrets)
    guesses.add(`The build of ${key} gets ${secrets.join(', ')}, because its framework reads them while it builds`)
  }

  const late = inlined.filter((name) => /\{(url|uses|secret|volume):/.test(String(keys.env?.[name])))
  if (late.length > 0)
    warnings.add(
      `${key} reads ${late.join(', ')} during its build, but only the running app has the value. Read it from process.env in the server's code`,
    )
}

/** Extends `build.secrets`. */
export function addBuildSecrets({ keys }: Draft, names: readonly string[]): void {
  const build = buildSettings(keys.build) ?? {}
  keys.build = { ...build, secrets: [...new Set([...buildSecretNames(build), ...names])] }
}

/** Makes a shell command take the credentials that it assigns from its environment. @returns the command, and the names of those variables */
export function extractSecrets(line: string): { command: string; names: string[] } {
  const names: string[] = []
  const command = line.replaceAll(LITERAL_ASSIGNMENT, (assignment, name: string, quoted: string) => {
    const value = quoted.replaceAll(/^["']|["']$/g, '')
    if (!isBuildSecret(name, value)) return assignment

    names.push(name)
    return `${name}="$${name}"`
  })
  return { command, names }
}

/** Whether a shell command has a credential that {@link extractSecrets} leaves in it, such as in a URL or an option. */
export function hasEmbeddedSecret(line: string): boolean {
  const { command } = extractSecrets(line)
  const words = command.replaceAll(/["']/g, '').split(/\s+/)

  return words.some((word, index) => {
    // An option's value follows an equals sign, or is the next word.
    const [, option = '', inline] = /(?:^--|:_)([\w-]+)(?:=(.*))?$/.exec(word) ?? []
    const value = option === '' ? word : (inline ?? words[index + 1] ?? '')
    return !value.includes('$') && isBuildSecret(option.replaceAll('-', '_'), value)
  })
}
