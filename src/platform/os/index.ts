/* What differs between Linux, macOS and Windows when running programs and protecting files. Uses no clock, so any layer may import it. */
export { commandExtensions, invocationOf, shellCommand, terminalCommand } from './commands.ts'
export { isExecutableFile, portableMode, restrictToOwner } from './file-access.ts'
export {
  asWorkload,
  OOM_SCORE_MAX,
  oomScoreOf,
  protectFromOomKiller,
  setOomScore,
  workloadOomScore,
} from './oom-score.ts'
export { canReplaceProcess, needsSupervisor, replaceProcess, supervise } from './replace-process.ts'
export { runScript } from './run-script.ts'
export { openWindowsGroup, type WindowsGroup } from './windows-group.ts'
