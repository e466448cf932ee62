const RESOLVED = Promise.resolve()

/** Like `queueMicrotask`, which calls into C++ and makes an `AsyncResource` within a call. @param task must not throw */
export function soon(task: () => void): void {
  void RESOLVED.then(task)
}
