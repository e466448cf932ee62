import type { Architecture } from '../../base/system/architecture.ts'

/** In place of a version, this asks for the Node.js that is installed on each machine. */
export const INSTALLED_NODEJS = 'installed'

/** The folder of a release's bundle that says which Node.js it runs on. Without one, a node keeps its Node.js. */
export const NODEJS_FOLDER = 'nodejs'

/** Returns the path of a binary in a release's bundle, or of the empty file that asks for the installed Node.js. */
export function bundledNodejsPath(choice: Architecture | typeof INSTALLED_NODEJS): string {
  return `${NODEJS_FOLDER}/${choice === INSTALLED_NODEJS ? choice : `linux-${choice}`}`
}
