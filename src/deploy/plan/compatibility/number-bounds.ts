import type { JsonSchema } from '../../../service/index.ts'
import { number } from './keywords.ts'

/** Lower or upper bound of the numbers that a schema accepts. */
export interface Bound {
  value: number
  /** Whether the bound itself is excluded. */
  isOpen: boolean
}

/** Returns the lower bound, which is always inclusive for integers. */
export function lowerBound(schema: JsonSchema, type: 'integer' | 'number'): Bound {
  const inclusive = number(schema.minimum) ?? -Infinity
  const exclusive = number(schema.exclusiveMinimum) ?? -Infinity
  if (type === 'integer') {
    return { value: Math.max(Math.ceil(inclusive), Math.floor(exclusive) + 1, Number.MIN_SAFE_INTEGER), isOpen: false }
  }
  return exclusive >= inclusive && exclusive > -Infinity
    ? { value: exclusive, isOpen: true }
    : { value: inclusive, isOpen: false }
}

/** Returns the upper bound, which is always inclusive for integers. */
export function upperBound(schema: JsonSchema, type: 'integer' | 'number'): Bound {
  const inclusive = number(schema.maximum) ?? Infinity
  const exclusive = number(schema.exclusiveMaximum) ?? Infinity
  if (type === 'integer') {
    return { value: Math.min(Math.floor(inclusive), Math.ceil(exclusive) - 1, Number.MAX_SAFE_INTEGER), isOpen: false }
  }
  return exclusive <= inclusive && exclusive < Infinity
    ? { value: exclusive, isOpen: true }
    : { value: inclusive, isOpen: false }
}
