/* What differs between Linux, macOS and Windows when running programs, connecting to them and protecting files. Uses no clock, so any layer may import it. */
export { type Child, type ChildExit, runChild, startChild, tryChild } from './child-process.ts'
export { commandExtensions, invocationOf, shellCommand, terminalCommand } from './commands.ts'
export { isExecutableFile, portableMode, restrictToOwner } from './file-access.ts'
export { ignoreWriteErrors } from './ignore-write-errors.ts'
export { createLineReader } from './line-reader.ts'
export { closeGracefully, connectLocally, firstOf, LOCALHOST } from './local-connection.ts'
export { readStart } from './read-start.ts'
export {
  asWorkload,
  OOM_SCORE_MAX,
  oomScoreOf,
  protectFromOomKiller,
  setOomScore,
  workloadOomScore,
} from './oom-score.ts'
export {
  CRASH_FILE_VARIABLE,
  EXIT_CRASHED,
  reportCrash,
  reportFatalSignal,
  reportOwnCrashes,
  useCrashExitCode,
} from './report-crash.ts'
export { removeFolder } from './remove-folder.ts'
export { canReplaceProcess, needsSupervisor, replaceProcess, supervise } from './replace-process.ts'
export { killGroup, runScript } from './run-script.ts'
export { openWindowsGroup, type WindowsGroup } from './windows-group.ts'
export { turnToStart } from './start-turn.ts'
export { installedNodejs, installedNodejsVariables, nodejsDirectories } from './installed-nodejs.ts'
export { createFile, replaceFile } from './write-file.ts'
