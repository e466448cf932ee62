import { text } from '../../../builds/detect/project.ts'
import { embeddedFrontends } from '../../../builds/generators/frontends.ts'
import { pathFrom } from '../../../builds/workspaces/repository.ts'

/**
 * Returns the commands that a Node.js server's own scripts lack in order to build its frontends.
 * @param served the subfolder whose output the server's code names
 * @param scripts the text of the scripts that the build runs anyway
 */
export function clientSteps(server: string, served: string | undefined, scripts: string): string[] {
  const clients = new Set(embeddedFrontends(server).map((folder) => pathFrom(server, folder)))
  if (served && text(server, `${served}/package.json`).includes('"build"')) clients.add(served)

  return [...clients].flatMap((client) => {
    // A file such as app.js is no mention of the folder "app".
    const isMentioned = new RegExp(`${RegExp.escape(client)}(?!\\.(json|[jt]s))`).test(scripts)
    if (isMentioned && /\b(install|ci|yarn)\b/.test(scripts)) return []

    return `(cd ${client} && npm install --include=dev${isMentioned ? '' : ' && npm run build'})`
  })
}
