type Scalar = string | number | boolean | null
type AnyFunction = (...args: never) => unknown

/** What the sender is not allowed to send. */
type Refused =
  | bigint
  | symbol
  | AnyFunction
  | ReadonlyMap<unknown, unknown>
  | ReadonlySet<unknown>
  | ArrayBufferLike
  | ArrayBufferView
  | RegExp
  | PromiseLike<unknown>

/**
 * The type in which a `T` arrives. A Date becomes a string, an object with `toJSON` becomes what that returns, and methods stay behind.
 * `undefined` becomes null, unless it is a property. What cannot be sent, such as a Set, is `never`.
 */
export type Received<T> = unknown extends T
  ? T
  : T extends undefined
    ? null
    : T extends Scalar | void
      ? T
      : T extends ArrayBufferView
        ? never
        : T extends { toJSON(...args: never): infer Json }
          ? ReceivedParts<Json>
          : ReceivedParts<T>

/** Like {@link Received}, where `undefined` is kept: in a property, and as the value of a step. */
export type ReceivedOrAbsent<T> = unknown extends T ? T : T extends undefined ? undefined : Received<T>

/** A stream also carries bytes, if they are the whole item. */
export type ReceivedItem<T> = unknown extends T ? T : T extends Uint8Array ? Uint8Array : Received<T>

type ReceivedParts<T> = unknown extends T
  ? T
  : T extends Scalar
    ? T
    : T extends Refused
      ? never
      : T extends readonly unknown[]
        ? ReceivedArray<T>
        : { [Key in keyof T as SentKey<T, Key>]: ReceivedOrAbsent<T[Key]> }

/** TypeScript evaluates `Item[]` lazily, which a recursive type needs. Only a tuple is mapped, and only if it changes, which keeps a brand. */
type ReceivedArray<T extends readonly unknown[]> = number extends T['length']
  ? T extends readonly [unknown, ...unknown[]]
    ? { [Key in keyof T]: Received<T[Key]> }
    : Received<T[number]>[]
  : T extends readonly Scalar[]
    ? T
    : { [Key in keyof T]: Received<T[Key]> }

type SentKey<T, Key extends keyof T> = Key extends symbol
  ? never
  : unknown extends T[Key]
    ? Key
    : T[Key] extends AnyFunction
      ? never
      : Key

/** The values that can be sent for `T`: a Date may also be passed as a string. What cannot be sent, such as a Set, is `never`. */
export type Sent<T> = unknown extends T
  ? T
  : T extends Scalar | undefined | AnyFunction
    ? T
    : T extends Date
      ? Date | string
      : T extends Refused
        ? never
        : { [Key in keyof T]: Sent<T[Key]> }
