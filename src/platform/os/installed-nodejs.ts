import { dirname } from 'node:path'

/** A node that moves to a Node.js from `p2p upgrade` remembers the installed one here, as its version, a space and its path. */
const INSTALLED_VARIABLE = 'P2P_INSTALLED_NODEJS'

export interface InstalledNodejs {
  path: string
  version: string
  /** False if this process runs on a Node.js that an upgrade delivered. */
  isRunning: boolean
}

/** Returns the Node.js with which this node was started. */
export function installedNodejs(): InstalledNodejs {
  const remembered = /^(\S+) (.+)$/s.exec(process.env[INSTALLED_VARIABLE] ?? '')
  const [, version = process.versions.node, path = process.execPath] = remembered ?? []
  return { path, version, isRunning: path === process.execPath }
}

/** Returns the variables with which the next process knows the installed Node.js, if it runs on another one. */
export function installedNodejsVariables(next: string): Record<string, string> {
  const { version, path } = installedNodejs()
  return { [INSTALLED_VARIABLE]: next === path ? '' : `${version} ${path}` }
}

/** Returns the directories of the running and the installed Node.js. Only the installed one has npm beside it. */
export function nodejsDirectories(): string[] {
  return [...new Set([process.execPath, installedNodejs().path].map((path) => dirname(path)))]
}
