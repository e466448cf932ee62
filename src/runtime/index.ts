export type { MethodCallers } from '../service/calls/dispatch/caller-tracker.ts'
export { attachedStreams } from './containers/attached-streams.ts'
export { ContainerEngine } from './containers/container-engine.ts'
export { STOP_LABEL } from './containers/container-guard.ts'
export {
  EngineClient,
  EngineError,
  type EngineRequest,
  ignoreStatuses,
  socketAccessFix,
} from './containers/engine-client.ts'
export { type EngineFiles, engineFiles } from './containers/engine-files.ts'
export { EngineImages } from './containers/engine-images.ts'
export type { EngineNetworks } from './containers/engine-networks.ts'
export { LIBRARIES, type NodeContainerNeeds, type NodeProgram } from './containers/node-container.ts'
export { openFilesLimit } from './containers/open-files.ts'
export { CHILDREN_FIRST } from './drivers/children-first.ts'
export type { RunnerEntry } from './drivers/driver-needs.ts'
export { MAIN_FILES } from './drivers/main-file.ts'
export { packageFolders } from './drivers/package-folders.ts'
export { escapePlaceholders } from './drivers/placeholders.ts'
export { holdsService, whyNoService } from './drivers/unusable-folder.ts'
export type { ListenerOptions, UseAddress, UseListeners } from './drivers/use-addresses.ts'
export { createTlsAcceptor, SSL_REQUEST, type TlsAcceptor, type TlsIdentity } from './processes/accept-tls.ts'
export { connectionAdvice } from './processes/app-advice.ts'
export type { EngineProbe } from './containers/engine-firewall.ts'
export {
  APPARMOR_REMEDY,
  launcherOwner,
  profilesOf,
  restrictsUserNamespaces,
  USERNS_LAUNCHER,
} from './processes/apparmor.ts'
export { PortGuard, type PortGuardOptions } from './ports/port-guard.ts'
export {
  canRedirect,
  findNft,
  hasPortRule,
  installPortRule,
  type PortRequest,
  requestRedirects,
  suspendUnsafeRedirects,
} from './ports/port-rule.ts'
export { confinementGap } from './processes/confinement.ts'
export { overlaySupport } from './processes/folder-overlay.ts'
export { folderSandbox, passesThrough } from './processes/folder-sandbox.ts'
export { hiddenPathFinder } from './processes/hidden-paths.ts'
export type { StoppedServices } from './host/node-service-host.ts'
export { CookieJar } from './host/pages/cookie-jar.ts'
export { installedRuntimes, lacksPip } from './processes/installed-runtimes.ts'
export { statOf } from './processes/linux-processes.ts'
export { limitConnections, USE_CONNECTIONS_MAX } from './processes/limit-connections.ts'
export { listenOnFirstFree } from './processes/listen-on-first-free.ts'
export { listenersInside } from './processes/listening-ports.ts'
export { signalTo } from './processes/process-group.ts'
export { recordSharedHomes } from './processes/program-home.ts'
export type { SandboxFailure } from './processes/sandbox-failure.ts'
export { dataDirectoryOf, installationFileOf, servicesStateOf, volumesFileOf } from './processes/service-directories.ts'
export { servicePath } from './processes/service-path.ts'
export { reset, spliceTcp } from './processes/splice-tcp.ts'
export { systemTools, type SystemTools, findCommand } from './processes/system-tools.ts'
export { ServiceManager, type ServiceManagerOptions } from './service-manager.ts'
export {
  type BuildProcess,
  type RunLease,
  type HostCommand,
  type InstanceFacts,
  type InstanceState,
  type ServiceHost,
  type ServiceSpec,
  type ServiceState,
} from './service-spec.ts'
export { isRestartPaused, publishedNodeState } from './shim/runtime-files.ts'
export { hasShim, ShimClient } from './shim/shim-client.ts'
export { ShimListeners, type WaitingConnection } from './shim/shim-listeners.ts'
export type { ShimRun } from './shim/shim-run.ts'
export type { ServiceExitFields } from './supervision/service-exit-report.ts'
export { type FetchSet, type FillRequest, fillVolume, restoreVolume } from './writes/fill-volume.ts'
export { WriteWatch } from './writes/write-watch.ts'
export { expiryOf, pathsOf } from './writes/set-aside-store.ts'
