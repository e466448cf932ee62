import { posix } from 'node:path'
import { findServerCode, serverCodeText } from '../../service/index.ts'
import { readable } from '../../bundles/archive/packed-file.ts'
import { selectFiles } from '../packing/service-folder.ts'
import { startWords } from '../detect/node-apps.ts'
import { text } from '../detect/project.ts'

const IMPORTS_HTTP = /(\(|from ?)["'](node:https?|express|fastify)["']|require\(["']https?["']\)/

/**
 * Checks that the pages of a build may be published.
 * @param site the subfolder with the pages
 * @throws {Error} if it also holds a server
 */
export async function checkSite(folder: string, site: string): Promise<void> {
  const pages = posix.join(folder, site)
  const page = text(pages, 'index.html')
  const { files } = await selectFiles(pages, undefined)
  const started = startWords(folder).map((word) => posix.relative(site, word))
  // A bundled server is too large or too dense for findServerCode.
  const isServer = (path: string): boolean => {
    if (!/\.[cm]?js$/.test(path) || page.includes(path)) return false
    const source = /^((server|api|backend)\/)?[a-z-]+\.\w+$/.test(path) ? text(pages, path) : ''
    return started.includes(path) || (source.includes('.listen(') && IMPORTS_HTTP.test(source))
  }
  const found = await findServerCode(Array.from(files.values(), readable), page)
  const code =
    found.length > 0 ? found : [...files.keys()].filter(isServer).map((path) => ({ path, language: 'Node.js' }))
  if (code.length === 0) return
  throw new Error(
    `${site} has both index.html and server code: ${serverCodeText(code)}. To run the server, set "command". To publish it as a static site, set "web: { files: ${site} }"`,
  )
}
