/** Returns the result of a synchronous action, or `fallback` if it throws. It is for input that may be unreadable or malformed. */
export function tryOr<T>(action: () => T, fallback: T): T {
  try {
    return action()
  } catch {
    return fallback
  }
}
