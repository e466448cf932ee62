import { didYouMean } from '../../base/text/did-you-mean.ts'
import { RpcError } from '../../base/errors.ts'
import { parseMethodName } from '../../rpc/index.ts'

const NAMES_SHOWN_MAX = 12

/** @returns the error for a name that is not of the form `service/method` */
export function malformedMethod(method: string): RpcError {
  const shown = method.length > 128 ? `${method.slice(0, 128)}…` : method
  return new RpcError('P2P_RPC_METHOD_NOT_FOUND', `Invalid method name "${shown}": expected service/method`, {
    method: shown,
  })
}

/**
 * Returns the error for an unknown method, with a suggestion.
 * @param known names of callable methods, as `service/method`
 * @param where the place that was searched, such as `node worker-1`
 * @param isElsewhere whether the service runs only on other nodes, which advertise only their public methods
 */
export function unknownMethod(method: string, known: readonly string[], where: string, isElsewhere = false): RpcError {
  const parts = parseMethodName(method)
  if (!parts) return malformedMethod(method)
  const own = known.filter((name) => name.startsWith(`${parts.service}/`))
  const near = didYouMean(method, own.length > 0 ? own : known)
  const what = own.length > 0 ? `Service ${parts.service} has no method ${parts.method}` : `No service ${parts.service}`
  const suggestion = near === undefined ? '' : `; did you mean ${near}?`
  const listed =
    own.length > 0 && near === undefined ? `; available methods: ${own.slice(0, NAMES_SHOWN_MAX).join(', ')}` : ''
  const hint =
    isElsewhere && own.length > 0
      ? ' (if the method exists, it needs "public: true", or public=True in Python, to be called from here)'
      : ''
  const message = `${what} on ${where}${suggestion}${listed}${hint}`
  return new RpcError('P2P_RPC_METHOD_NOT_FOUND', message, { method, ...(near !== undefined && { suggestion: near }) })
}
