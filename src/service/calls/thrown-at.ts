import { P2PError, RpcError } from '../../base/errors.ts'
import { recordOf } from '../../base/json/parse-json.ts'

/**
 * A `ServiceError` is not logged, so a service's process sends its stack frames in this detail of the error. The node moves them to the call's
 * span. No caller may see them.
 */
export const STACK_DETAIL = '$stack'

const FRAMES_MAX = 10
const FRAME_CHARACTERS_MAX = 300

const stacks = new WeakMap<P2PError, string[]>()

/** Returns the error of a service's process as its caller may see it. */
export function withoutStack(error: unknown): unknown {
  if (!(error instanceof P2PError) || !(STACK_DETAIL in error.details)) return error

  const { [STACK_DETAIL]: frames, ...details } = recordOf(error.details)
  const stripped = new RpcError(error.code, error.message, details)
  if (Array.isArray(frames)) {
    const texts = frames.filter((frame) => typeof frame === 'string').slice(0, FRAMES_MAX)
    stacks.set(
      stripped,
      texts.map((frame) => frame.slice(0, FRAME_CHARACTERS_MAX)),
    )
  }
  return stripped
}

/** Gives an error the frames that its span shows. */
export function withStack<Failure extends P2PError>(error: Failure, frames: string[] | undefined): Failure {
  if (frames) stacks.set(error, frames)
  return error
}

/** Returns the frames that {@link withoutStack} has removed from an error. */
export function removedStackOf(error: unknown): string[] | undefined {
  return error instanceof P2PError ? stacks.get(error) : undefined
}
