import { posix } from 'node:path'
import { subfolderOf } from '../../service/definition/program-folders.ts'
import type { ServiceSpec } from '../service-spec.ts'

const READ_ONLY = /read-only file system|EROFS/i
/** The sandbox has no /var/lib, so creating a directory there fails in another way. */
const MISSING_PARENT = /^(?=.*(mkdir|creat))(?=.*(ENOENT|no such file)).*[\s'"`\u2018(]\/var\//i
/** A recursive mkdir in Node.js reports ENOENT on a read-only file system. Without a sandbox, the folder's mode denies the write. */
const FAILED_WRITE = /(?:ENOENT: [^,]*, mkdir|EACCES: [^,]*, (?:open|mkdir)|Errno 13\] Permission denied:) '([^']+)'/
const SQLITE = /SQLITE_(?:CANTOPEN|READONLY)|unable to open database file|attempt to write a readonly database/
const CREATES_DIRECTORY = /mkdir|director(y|ies)\b/i
const QUOTED_PATH = /(?<=['"\u2018(])[\w.][\w./-]*(?=['"\u2019)])/
const LOCKED =
  /\b(f?lock(ed|file)?|unable to lock)\b|resource temporarily unavailable|already running|another (process|instance)/i

export const ELSEWHERE_ADVICE =
  'Use {data} in the command or in "env" to give the program a persistent directory, or add "volumes: [files]" to p2p.yaml and use {volume:files}'

/**
 * If the line is an error about a read-only path, returns advice that names the key to add.
 * @param folder the real path of the program's folder
 */
export function readOnlyAdvice(line: string, folder: string): string | undefined {
  if (SQLITE.test(line))
    return `SQLite needs a writable folder, and the program's own is read-only. ${ELSEWHERE_ADVICE}`
  const [, written = '/'] = FAILED_WRITE.exec(line) ?? []
  const isBesideCode = !written.startsWith('/') || written.startsWith(`${folder}/`)
  if (!READ_ONLY.test(line) && !MISSING_PARENT.test(line) && !isBesideCode) return undefined
  // PHP ends its messages with the script in which the error occurred.
  const message = line.replace(/ in \/\S+( on line |:)\d+.*/, '')
  const [, below] = message.split(`${folder}/`)
  const path = subfolderOf(
    (below === undefined ? QUOTED_PATH.exec(message) : /^[^\s'"`\u2019:,)]+/.exec(below))?.[0] ?? '',
  )
  // Python does not name the call that failed, but a top-level name without an extension is rarely a file's.
  const isDirectory = CREATES_DIRECTORY.test(message) || (message.includes('[Errno ') && /^\.?[\w-]+$/.test(path ?? ''))
  const directory = path && (isDirectory ? path : posix.dirname(path))
  if (directory === undefined || directory === '.')
    return `The program's folder and the system's folders are read-only. ${ELSEWHERE_ADVICE}`
  const name = /[A-Za-z][\w-]*$/.exec(directory)?.[0] ?? 'files'
  return `The program's folder is read-only. In p2p.yaml, add "volumes: [${name}:${directory}]" to keep its files there, or "scratch: [${directory}]" if they are temporary. Use {data} if there is no p2p.yaml`
}

/** Like {@link readOnlyAdvice}, for a program that can write to its own folder. */
export function systemFolderAdvice(line: string): string | undefined {
  if (SQLITE.test(line)) return `The folder of the SQLite database is missing or read-only. ${ELSEWHERE_ADVICE}`
  if (READ_ONLY.test(line) || MISSING_PARENT.test(line))
    return `The system's folders are read-only. ${ELSEWHERE_ADVICE}`
  return undefined
}

/** If the line says that something is locked, and the previous version may still be using the program's volumes, names the key to remove. */
export function lockAdvice(line: string, { manifest, volumes = {} }: ServiceSpec): string | undefined {
  const isShared = Object.keys(volumes).length > 0 && manifest.update?.order === 'start-first'
  return isShared && LOCKED.test(line)
    ? 'Two versions share a volume during an update, because the update order is start-first. If the program locks the volume, remove that order'
    : undefined
}
