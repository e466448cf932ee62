import type { TaskPlan } from '../../base/services/scope.ts'
import { RpcError } from '../../base/errors.ts'

/** Maximum length of a topic or a pattern. */
const LENGTH_MAX = 128
const TOPIC = /^[A-Za-z0-9_-]+(?:\.[A-Za-z0-9_-]+)*$/
const PATTERN = /^(?:\*|[A-Za-z0-9_-]+(?:\.[A-Za-z0-9_-]+)*(?:\.\*)?)$/

/** @throws {RpcError} P2P_RPC_INVALID_PARAMS */
export function checkTopic(topic: string): void {
  if (topic.length <= LENGTH_MAX && TOPIC.test(topic)) return
  throw invalidTopicError('topic', topic, 'dot-separated words of letters, digits, "_" and "-", such as orders.created')
}

/** @throws {RpcError} P2P_RPC_INVALID_PARAMS */
export function checkPattern(pattern: string): void {
  if (pattern.length <= LENGTH_MAX && PATTERN.test(pattern)) return
  throw invalidTopicError('pattern', pattern, 'a topic, a prefix such as orders.*, or * for all topics')
}

/** `orders.*` matches every topic below `orders`, and `*` matches all topics. */
export function matchesTopic(pattern: string, topic: string): boolean {
  if (pattern === topic || pattern === '*') return true
  return pattern.endsWith('.*') && topic.startsWith(pattern.slice(0, -1))
}

function invalidTopicError(kind: string, provided: string, expected: string): RpcError {
  return new RpcError(
    'P2P_RPC_INVALID_PARAMS',
    `Invalid ${kind} "${provided.slice(0, LENGTH_MAX)}": expected ${expected}`,
  )
}

/** Returns the methods that a service's event invokes, each once. */
export function invokedMethods({ eventMethods = [] }: TaskPlan, publisher: string, topic: string): string[] {
  const matching = eventMethods.filter(({ pattern }) => matchesTopic(pattern, topic))
  const allowed = matching.filter(({ publishers }) => publishers?.includes(publisher) ?? true)
  return [...new Set(allowed.map(({ method }) => method))]
}
