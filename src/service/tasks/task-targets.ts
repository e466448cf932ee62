import type { MethodDispatcher } from '../calls/dispatch/method-dispatcher.ts'
import type { InstanceTasks } from './instance-tasks.ts'

/** The services of a node, as its task runner needs them. */
export interface TaskTargets extends Pick<MethodDispatcher, 'find' | 'startAttempt'> {
  /** Returns the instances of a service that take new attempts. */
  instancesOf(service: string): readonly InstanceTasks[]
  /** Whether the services of other projects may call a method. */
  isPublic(method: string): boolean
  /** Whether this node has a service, running or not. */
  has(service: string): boolean
  /** @returns a function that unsubscribes */
  onChange(listener: () => void): () => void
}
