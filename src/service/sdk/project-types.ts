/* What the file from `p2p types` tells the compiler. Without that file, every service, topic and payload is accepted. */
import type { Received, Sent } from './json-types.ts'

/** The file from `p2p types` adds `services`, `topics` and `listeners`. */
// oxlint-disable-next-line typescript/no-empty-object-type
export interface ProjectTypes {}

/**
 * Declares the data of events by topic, for the topics that `p2p types` cannot find or type.
 * @example declare module 'p2p-core/service' { interface Topics { 'orders.refunded': { order: string } } }
 */
// oxlint-disable-next-line typescript/no-empty-object-type
export interface Topics {}

export type Generated<Key extends string, Otherwise> = ProjectTypes extends Record<Key, infer Value> ? Value : Otherwise

// oxlint-disable-next-line typescript/no-redundant-type-constituents
export type Topic = Generated<'topics', string> | keyof Topics

/** A topic, a prefix such as `orders.*`, or `*`. */
export type TopicPattern = PatternsOf<Topic>

type PatternsOf<Name extends string> = Name | Prefixes<Name> | '*'

type Prefixes<Name extends string> = Name extends `${infer Word}.${infer Rest}`
  ? `${Word}.*` | `${Word}.${Prefixes<Rest>}`
  : never

/** The parameters of the methods with `on`, by pattern. `sent` also allows the fields that they ignore. */
type Listeners = Generated<'listeners', object>

type Expected<Pattern, Side extends 'sent' | 'read'> = Pattern extends keyof Listeners
  ? Listeners[Pattern] extends Record<Side, infer Data>
    ? (data: Data) => void
    : never
  : never

type Declared<Name> = Name extends keyof Topics ? (data: Sent<Topics[Name]>) => void : never

/** Intersects the parameter types. They are wrapped in functions, because each may be a union itself. */
type AllOf<Takers> = [Takers] extends [(data: infer Data) => void] ? Data : never

/** What every listener of a topic accepts. */
export type PublishedData<Name extends Topic> = AllOf<Declared<Name> | Expected<PatternsOf<Name>, 'sent'>>

/** What a subscriber to a pattern gets. */
export type SubscribedData<Pattern, Name extends Topic = Topic> = Name extends unknown
  ? Pattern extends PatternsOf<Name>
    ? Name extends keyof Topics
      ? Received<Topics[Name]>
      : Received<AllOf<Expected<PatternsOf<Name>, 'read'>>>
    : never
  : never

/** The fields for which no event would pass a subscriber's schema. */
export type RefusedFields<Data, Input> = {
  [Field in keyof Data & keyof Input]-?: [Data[Field] & Sent<Input[Field]>] extends [never] ? Field : never
}[keyof Data & keyof Input]
