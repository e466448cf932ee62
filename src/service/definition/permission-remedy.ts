import { dirname, isAbsolute, resolve } from 'node:path'
import { isWithin } from '../../base/system/is-within.ts'

/** Set in the process of a service that lacks the `net` permission, where connections fail as if the network were down. */
export const OFFLINE_VARIABLE = 'P2P_OFFLINE'

/** Maximum depth of the `cause` chain to search. `fetch`, for example, wraps the underlying error. */
const CAUSES_MAX = 4
const UNREACHABLE_CODES = ['ENETUNREACH', 'EADDRNOTAVAIL', 'EAI_AGAIN', 'ECONNREFUSED']
const PROCESS_PERMISSIONS: ReadonlySet<unknown> = new Set(['ChildProcess', 'WorkerThreads', 'Addon', 'WASI'])
/** How the dynamic loaders of Linux, macOS and Windows, and the packages that choose an add-on, refuse one for another system. */
const UNFIT_ADDON =
  /invalid ELF header|wrong ELF class|Exec format error|not a (valid )?mach-o|incompatible architecture|not a valid Win32|NODE_MODULE_VERSION|GLIBC(XX)?_[\d.]+' not found|No native build was found/
const UNBUILT_ADDON = /Could not locate the bindings file|Cannot find module '[^']+\.node'/
const PACKAGE_IN_PATH = /node_modules[\\/]((?:@[\w.-]+[\\/])?\w[\w.-]*)(?![^\s:'"]*node_modules)/
/** These only load the add-ons of other packages. */
const ADDON_LOADERS = /^.*node_modules[\\/](bindings|node-gyp-build)[\\/].*$/gm

const NET_REMEDY = requestFor('"net": true')
const PROCESS_REMEDY = `This node has no sandbox, so add-ons, workers and child processes need a permission. ${process.platform === 'linux' ? 'Install bubblewrap on the node, or request' : 'Request'} it in manifest.json: "permissions": { "childProcess": true }`

interface Failure {
  code?: unknown
  message?: unknown
  stack?: unknown
  syscall?: unknown
  path?: unknown
  dest?: unknown
  permission?: unknown
  resource?: unknown
  cause?: unknown
}

/** Returns the fix for an error that is caused by a service's confinement or by its node's platform; undefined for any other error. */
export function permissionRemedy(error: unknown): string | undefined {
  let failure = error
  for (let depth = 0; depth <= CAUSES_MAX && typeof failure === 'object' && failure !== null; depth++) {
    const remedy = deniedRemedy(failure) ?? sandboxRemedy(failure) ?? addonRemedy(failure)
    if (remedy !== undefined) return remedy
    failure = (failure as Failure).cause
  }
  return undefined
}

function requestFor(member: string): string {
  return `Request the permission in manifest.json: "permissions": { ${member} }`
}

/** Explains an error of the Node.js permission model. */
function deniedRemedy(failure: Failure): string | undefined {
  const { code, message, permission, resource } = failure
  // Packages often quote this error in their own.
  if (`${String(code)} ${String(message)}`.includes('ERR_DLOPEN_DISABLED')) return PROCESS_REMEDY
  if (code !== 'ERR_ACCESS_DENIED') return undefined

  if (PROCESS_PERMISSIONS.has(permission)) return PROCESS_REMEDY
  // The error for a denied connection does not always name the permission.
  if (permission === 'Net' || permission === undefined) return NET_REMEDY
  if (typeof resource !== 'string' || resource === '') return undefined
  if (permission === 'FileSystemWrite') return writeRemedy(resource, failure)
  return permission === 'FileSystemRead' ? requestFor(`"read": [${JSON.stringify(resource)}]`) : undefined
}

/** Explains an error that the kernel reports because of the sandbox. */
function sandboxRemedy(failure: Failure): string | undefined {
  const { code, message, syscall, path, dest = path } = failure
  const isUnreachable = UNREACHABLE_CODES.some((each) => code === each || String(message).includes(each))
  if (isUnreachable && process.env[OFFLINE_VARIABLE] !== undefined) return NET_REMEDY
  if (typeof dest !== 'string') return undefined

  // A recursive mkdir reports ENOENT on a read-only file system, and a bundle's modes deny a write before its mount does.
  const isDenied = (code === 'ENOENT' && syscall === 'mkdir') || (code === 'EACCES' && syscall !== 'scandir')
  return code === 'EROFS' || (isDenied && isBesideCode(dest)) ? writeRemedy(dest, failure) : undefined
}

/** A service's process starts in its folder. */
function isBesideCode(path: string): boolean {
  return !isAbsolute(path) || isWithin(path, process.cwd()) || PACKAGE_IN_PATH.test(path)
}

function writeRemedy(path: string, { stack }: Failure): string {
  const places = 'os.tmpdir() for temporary files, or service.dataDirectory for files to keep'
  if (!isBesideCode(path))
    return `Cannot write to ${path}. Use ${places}. To write there anyway, add "permissions": { "write": [${JSON.stringify(dirname(resolve(path)))}] } to manifest.json`

  const writer = packageIn(path) ?? packageIn(String(stack))
  const subject = writer === undefined ? 'The service' : `The package ${writer}`
  return `${subject} writes to ${path}, but the folders of a service and its packages are read-only. Give it another folder: ${places}`
}

function addonRemedy({ message, stack }: Failure): string | undefined {
  const isUnbuilt = UNBUILT_ADDON.test(String(message))
  if (!isUnbuilt && !UNFIT_ADDON.test(String(message))) return undefined

  const name = packageIn(String(stack ?? message).replace(ADDON_LOADERS, ''))
  const addon = name === undefined ? 'A native add-on' : `The native add-on of ${name}`
  if (isUnbuilt)
    return `${addon} has not been built. Run "npm rebuild" with its install script allowed, which may need a C++ compiler, make and Python, or set "build: true" in p2p.yaml to build it on a node`
  return `${addon} was not built for this node (${process.platform}-${process.arch}, Node.js ${process.versions.node}). Set "build: true" in p2p.yaml to install the packages on a node`
}

function packageIn(text: string): string | undefined {
  return PACKAGE_IN_PATH.exec(text)?.[1]
}
