export type { Call, CallTarget } from '../rpc/index.ts'
export { bothListeners, type CallSpan, openSpan, type SpanListener } from './calls/call-span.ts'
export { currentTraceId } from './calls/call-context.ts'
export { withStack } from './calls/thrown-at.ts'
export { isSibling, resolveMethod, resolveService, serviceOf, ServiceScopes } from './calls/scopes/service-scopes.ts'
export type { PublishedEvent } from './events/subscribers.ts'
export type { ResultCache } from './calls/dispatch/result-cache.ts'
export type {
  Caller,
  JsonSchema,
  MethodDescriptor,
  MethodMetrics,
  RpcEndpoint,
  RpcRequest,
  ServiceDescription,
  ServiceDirectory,
  ServiceContract,
  ServiceMetricsSnapshot,
  ServiceMetricsSource,
} from './definition/descriptor.ts'
export type { RunClass } from './definition/loaded-service.ts'
export { methodDetails } from './definition/method-details.ts'
export { OWN_TASK } from './calls/dispatch/caller-tracker.ts'
export { namesOf } from './definition/former-names.ts'
export { undescribedValues } from './definition/method-descriptor.ts'
export {
  requestedPermissions,
  type Manifest,
  MANIFEST_FIELDS,
  manifestIssueText,
  manifestNotes,
  manifestProblems,
  parseManifest,
  parseStoredManifest,
  programOf,
  RESTART_DEFAULT,
} from './definition/manifest.ts'
export { type NetworkSegment, privilegesOf } from './definition/container-options.ts'
export { type ContainerImage, type ImageProgram, type ContainerProgram, hostnameOf } from './definition/container.ts'
export { oneWriterReason, stopFirstReason, writtenVolumes } from './definition/update-order.ts'
export {
  importedFile,
  importsOf,
  isModule,
  isRelative,
  isTypeScriptSource,
  outsideFilesOf,
  readSource,
  relativeImport,
  sourceFilesOf,
} from './definition/source-imports.ts'
export { type FileReference, fileReferences, mayReadOtherFiles, referencedFiles } from './definition/file-references.ts'
export { configFilesOf, emitOptionsOf, jsxPackageOf, TYPESCRIPT_CONFIG } from './definition/typescript-config.ts'
export { isBrowserScript, isPlainSite, SITE_PAGE, sourceOfPage } from './definition/plain-site.ts'
export { credentialIn, type ReadableFile } from './definition/credential-content.ts'
export { findPrivateData, isBuildFolder, publishingLine } from './definition/private-data.ts'
export { findServerCode, SITE_OR_PROGRAM, serverCodeText } from './definition/server-code.ts'
export { KEEP_CALL } from './calls/create-proxy.ts'
export { itemText } from './calls/rpc-endpoint.ts'
export { isPythonService, PYTHON_MAIN } from './definition/python-service.ts'
export { isWholeSite } from './definition/site.ts'
export { isWebAppManifest } from './definition/web-app-manifest.ts'
export { defineService, type ServiceDefinition } from './sdk/define-service.ts'
export { type AnyMethodDefinition, method, type MethodCall } from './sdk/method.ts'
export {
  type StandaloneCall,
  StandaloneService,
  type StandaloneServiceNeeds,
  type StandaloneTasks,
} from './standalone-service.ts'
export { requireLeader, requireService, requireUser } from './calls/internal-caller.ts'
export { contextOfNode } from './calls/node-call.ts'
export {
  EMPTY_FOLDER_MARK,
  HOME_PATH,
  isInside,
  keepsOwnHome,
  nestingProblem,
  scratchOf,
  subfolderOf,
} from './definition/program-folders.ts'
export {
  builtPath,
  JAVA_COMMAND,
  PRODUCTION_DEFAULTS,
  PYTHON_PACKAGES,
  RUNTIME_PROGRAMS,
} from './definition/built-folder.ts'
export { checkTopic, invokedMethods, matchesTopic } from './events/event-topic.ts'
export { eventText } from './events/event-text.ts'
export type { EventHub } from './events/event-hub.ts'
export { DATABASE_IDENTITY, JOIN_TRANSACTION, type JoinedTransaction } from './calls/transaction.ts'
export { topicPatternOf } from './events/subscribers.ts'
export { createTaskClient, USE_TASK } from './calls/task-client.ts'
export type { RetryPolicy, TaskInfo, TaskState } from './sdk/task.ts'
export {
  type Attempt,
  type AttemptEnd,
  type AttemptHost,
  type AttemptStart,
  bytesInMessage,
  bytesOfEntry,
  DELAY_MS_MAX,
  type TaskEntry,
  STEP_NAME_CHARACTERS_MAX,
  TASK_BYTES_MAX,
  type TaskError,
  type TaskWait,
  VALUE_BYTES_MAX,
} from './tasks/attempt.ts'
export { ATTEMPT_END, HISTORY_ENTRY, PROGRESS, RETRY_POLICY, TASK_WAITS } from './tasks/attempt-schemas.ts'
export { InstanceTasks } from './tasks/instance-tasks.ts'
export type { TaskTargets } from './tasks/task-targets.ts'
export { storedText, storedValue } from './tasks/task-value.ts'
