/** Keeps the result of a computation for as long as its inputs are identical. */
export class LastResult<Result> {
  #last: { inputs: readonly unknown[]; result: Result } | undefined

  /** @param inputs everything that the result depends on. They must be immutable */
  get(inputs: readonly unknown[], compute: () => Result): Result {
    const last = this.#last
    if (last?.inputs.length === inputs.length && inputs.every((input, i) => input === last.inputs[i]))
      return last.result

    const result = compute()
    this.#last = { inputs, result }
    return result
  }
}
