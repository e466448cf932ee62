import { posix } from 'node:path'
import { isCredentialName } from '../../base/credential-name.ts'
import { credentialIn, findServerCode, type Manifest, SITE_PAGE, serverCodeText } from '../../service/index.ts'
import { phpRouter, ROUTER_ARGUMENT } from '../detect/php-site.ts'
import { readable } from './packed-file.ts'
import type { Selection } from './service-folder.ts'

const WARNINGS_MAX = 8
/** Matches source and data files that a static site rarely publishes on purpose. */
const RARELY_PUBLIC =
  /^(?!(.*\/)?(\.|_downloads\/)).*\.(py|rb|go|rs|java|cs|sh|sql|sqlite3?|db|log|bak)$|^(config|secrets|(docker-)?compose)[^/]*\.(ya?ml|toml|ini)$/i

/**
 * Prevents private files from being served. Credentials in a static site are removed from the selection. A program may need its credentials,
 * so they are packed, with a warning unless "files" lists them. A PHP site gets a router that does not serve them.
 * @param hasOwnManifest false if manifest.json is a web app manifest, which browsers need
 * @param credentialFix replaces the advice for a file with credentials, if the user has no manifest.json to edit
 * @returns warnings, without final full stops
 */
export async function protectPrivateFiles(
  { files, leftOut }: Selection,
  manifest: Manifest,
  hasOwnManifest: boolean,
  credentialFix?: string,
): Promise<string[]> {
  const site = manifest.web?.files === undefined ? undefined : posix.join(manifest.web.files, '/').replace(/^\.\/$/, '')
  const named = Array.isArray(manifest['files']) ? manifest['files'].map((path) => posix.normalize(String(path))) : []
  const own = [...files.values()]
    .filter(({ path }) => !/(^|\/)(node_modules|vendor|site-packages)\//.test(path))
    .map(readable)
  const credentials: string[] = []
  const warnings: string[] = []
  const folders = new Map<string, boolean>()
  const hasCredentialName = (path: string): boolean => {
    const slash = path.lastIndexOf('/')
    if (slash < 0) return isCredentialName(path)
    const folder = path.slice(0, slash)
    if (!folders.has(folder)) folders.set(folder, hasCredentialName(folder))
    return folders.get(folder) || isCredentialName(path.slice(slash + 1))
  }
  for (const file of own) {
    const { path } = file
    const kind = hasCredentialName(path) ? 'credentials' : await credentialIn(file)
    if (kind === undefined) continue
    credentials.push(path)
    if (named.includes(path)) continue
    if (site !== undefined && path.startsWith(site)) {
      files.delete(path)
      leftOut.add(path)
    } else {
      warnings.push(
        `Warning: ${path} appears to contain ${kind} and will be copied to every node that runs the service. ${credentialFix ?? `Use --secret and exclude it with "files": ["!${path}"] in manifest.json, or list it in "files" to confirm`}`,
      )
    }
  }
  if (warnings.length > WARNINGS_MAX) {
    warnings.splice(
      WARNINGS_MAX,
      Infinity,
      `Warning: ${warnings.length - WARNINGS_MAX} more files appear to contain credentials`,
    )
  }
  if (manifest.exec?.args?.includes(ROUTER_ARGUMENT)) {
    const code = (await findServerCode(own, '')).filter(({ path }) => !/\.php$/i.test(path)).map(({ path }) => path)
    const router = phpRouter([...credentials, ...code, ...(hasOwnManifest ? ['manifest.json'] : [])])
    files.set(router.path, router)
  }
  if (site === undefined) return warnings
  const served = own
    .filter(({ path }) => path.startsWith(site))
    .map((file) => ({ ...file, path: file.path.slice(site.length) }))
  const code = await findServerCode(served, (await served.find(({ path }) => path === SITE_PAGE)?.text()) ?? '')
  const unusual = served.filter(({ path }) => RARELY_PUBLIC.test(path)).map(({ path }) => path)
  const more = unusual.length > WARNINGS_MAX ? ` and ${unusual.length - WARNINGS_MAX} more` : ''
  const exposed =
    code.length > 0 ? `server code: ${serverCodeText(code)}` : `${unusual.slice(0, WARNINGS_MAX).join(', ')}${more}`
  if (exposed === '') return warnings
  return [
    ...warnings,
    `Warning: anyone can download ${exposed}. To exclude a file: "files": ["!NAME"] in manifest.json`,
  ]
}
