export { z } from 'zod'
export type { Logger } from '../../base/logging/log.ts'
export type { Principal, Subject } from '../../base/cluster/identity.ts'
export type { AroundCall, IncomingCall } from './around-call.ts'
export { BaseService, type ServiceInfo } from './base-service.ts'
export { type ConfigSchema, defineConfig } from './define-config.ts'
export { defineService, type ServiceDefinition, type ServiceOptions } from './define-service.ts'
export {
  method,
  serviceMethod,
  type MethodCall,
  type MethodDecorator,
  type MethodDefinition,
  type MethodOptions,
  type StreamDefinition,
} from './method.ts'
export type { ProjectTypes, Topic, Topics } from './project-types.ts'
export type { InputOf, OutputOf, Schema } from './schema.ts'
export type { ResultOf, ServiceClient, ServiceTasks } from './service-client.ts'
export { ServiceError } from './service-error.ts'
export type { PublishOptions, ServiceEvent, ServiceEvents, SubscribeOptions } from './service-events.ts'
export type { ServiceMetrics } from './service-metrics.ts'
export type { CallOptions, LaterOptions, ServiceProxy } from './service-proxy.ts'
export type { ReceivedEvent, ServiceRuntime, SettingsChange } from './service-runtime.ts'
export type { RetryPolicy, Task, TaskClient, TaskInfo, TaskState, TaskStep } from './task.ts'
export type { WebCall, WebHandlers } from './web-call.ts'
