import { pathToFileURL } from 'node:url'
import { z } from 'zod'
import { isErrorCode, messageOf, P2PError, RpcError } from '../../../base/errors.ts'
import { jsonDetails } from '../../../rpc/index.ts'
import { OwnCallError } from '../../../service/calls/dispatch/caller-error-mapper.ts'
import { ServiceError } from '../../../service/sdk/service-error.ts'

const CAUSES_MAX = 4
const FRAMES_MAX = 20
/** What a process gets in a network namespace that leads nowhere. */
const OFFLINE_CODES: ReadonlySet<unknown> = new Set(['ENETUNREACH', 'EADDRNOTAVAIL', 'EAI_AGAIN', 'ECONNREFUSED'])

const FRAME = z.object({ function: z.string(), file: z.string(), line: z.int() })
const DESCRIBED = z
  .object({
    name: z.string(),
    message: z.string(),
    stack: z.array(FRAME).max(FRAMES_MAX).catch([]),
    reason: z.string().optional(),
    code: z.string().optional(),
    isOwn: z.boolean().optional(),
    errno: z.string().optional(),
    details: z.record(z.string(), z.unknown()).catch({}),
    cause: z.unknown().optional(),
  })
  .catch({ name: 'Error', message: 'the service sent an invalid error', stack: [], details: {} })

/** Turns a Python exception into the error that a TypeScript service would have thrown, with Python's frames as its stack. */
export function errorFromPython(value: unknown, hasNetwork: boolean, depth = 0): Error {
  const { name, message, stack, reason, code, isOwn, errno, details, cause } = DESCRIBED.parse(value)
  const frames = { stack: [name, ...stack.map(lineOf)].join('\n') }
  if (reason !== undefined) return Object.assign(new ServiceError(reason, message, details), frames)
  if (isErrorCode(code)) return Object.assign(new (isOwn ? OwnCallError : RpcError)(code, message, details), frames)

  const hasCause = Boolean(cause) && depth < CAUSES_MAX
  // Without its name, a message may be as short as a dictionary's key.
  const named = [name, message].filter(Boolean).join(': ')
  const text = [named, adviceFor({ name, message, errno }, hasNetwork)].filter(Boolean).join('. ')
  const error = new Error(text, hasCause ? { cause: errorFromPython(cause, hasNetwork, depth + 1) } : undefined)
  return Object.assign(error, { name }, frames)
}

function lineOf({ function: name, file, line }: z.infer<typeof FRAME>): string {
  // As in the stacks of Node.js, only a URL can hold a path with spaces.
  const path = /[\s()]/.test(file) ? pathToFileURL(file).href : file
  return `    at ${name} (${path}:${line})`
}

function adviceFor(
  { name, message, errno }: { name: string; message: string; errno: string | undefined },
  hasNetwork: boolean,
): string | undefined {
  if (name === 'ModuleNotFoundError') return 'If it is a package, add it to requirements.txt'
  if (name === 'RuntimeError' && /different (event )?loop|^Event loop is closed/.test(message)) {
    return 'The object belongs to another event loop. In a plain def, use run_async from layers.service instead of asyncio.run'
  }
  const [, owner] = (errno === 'EROFS' && /\/site-packages\/([^/']+)\//.exec(message)) || []
  if (owner !== undefined) {
    return `The package ${owner} writes into its own folder, which is read-only. Set its data or cache directory to a path in self.data_directory`
  }
  if (errno === 'EROFS') return 'Write to self.data_directory instead'
  if (errno === 'ENOENT' && /: '[^/']+(\/[^']*)?'$/.test(message)) {
    return "A relative path starts at self.data_directory. The service's own files are in Path(__file__).parent"
  }
  if (hasNetwork || !OFFLINE_CODES.has(errno)) return undefined
  return 'Request the permission in manifest.json: "permissions": { "net": true }'
}

/** Returns the error object that the service raises as a `CallError`. */
export function describeForPython(error: unknown): object {
  if (error instanceof P2PError) return { code: error.code, message: error.message, details: jsonDetails(error) }
  const message = error instanceof z.ZodError ? z.prettifyError(error) : messageOf(error)
  return { code: 'P2P_RPC_INVALID_REQUEST', message }
}
