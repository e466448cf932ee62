type Plain = string | number | boolean | bigint | symbol | null | undefined
type Collection = ReadonlyMap<unknown, unknown> | ReadonlySet<unknown>
type NotChanged = Plain | ((...args: never) => unknown)

/** The type of `T` after a JSON round trip: a Date becomes a string, and a Map or Set becomes an empty object. */
export type Received<T> = T extends NotChanged
  ? T
  : T extends Date
    ? string
    : T extends Collection
      ? Record<string, never>
      : { [Key in keyof T]: Received<T[Key]> }

/** The values that can be sent for `T` as JSON: a Date may also be passed as a string. */
export type Sent<T> = T extends NotChanged | Collection
  ? T
  : T extends Date
    ? Date | string
    : { [Key in keyof T]: Sent<T[Key]> }
