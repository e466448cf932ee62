/*
 * By itself, a JVM takes a quarter of the memory that it sees for its heap. That wastes most of a container's limit, and
 * exceeds that of a program, whose sandbox hides it.
 */
import { JAVA_COMMAND, PRODUCTION_DEFAULTS } from '../../service/definition/built-folder.ts'
import type { Manifest } from '../../service/definition/manifest.ts'

/** Classes, compiled code and threads take about this much beside the heap of a Spring app. */
const OUTSIDE_HEAP_MB = 224
const UNLIMITED_HEAP_MB_MAX = 1_024
const MB_OF_UNIT: Readonly<Record<string, number>> = { k: 1 / 1_024, m: 1, g: 1_024 }

const STARTS_JAVA = /(^|[\s/])java\s|\bbuild\/install\//
/** Gradle's start scripts pass JAVA_OPTS too. An agent among them must not be loaded twice. */
const PASSES_OPTIONS = /JAVA_OPTS|\bbuild\/install\//
const SETS_HEAP = /-Xmx|-XX:Max(HeapSize|RAM)/
/** Only the command `java` understands these, and the JVM would refuse them in JAVA_TOOL_OPTIONS. */
const LAUNCHER_OPTION = /(^|\s)(-server|-client|-cp|@\S+|--[\w-]+)(\s|$)/

/** Returns the variables that size the heap of a Java service that we build, and that give it JAVA_OPTS. */
export function javaOptions(
  { exec, limits }: Manifest,
  variables: Readonly<Record<string, string>>,
  machineMb: number,
): Record<string, string> {
  const command = exec ? [exec.command, ...(exec.args ?? [])].join(' ') : (variables[JAVA_COMMAND] ?? '')
  if (variables[PRODUCTION_DEFAULTS] !== '1' || !STARTS_JAVA.test(command)) return {}

  const { JAVA_OPTS: own = '', JAVA_TOOL_OPTIONS: ofJvm = '', JDK_JAVA_OPTIONS: ofLauncher = '' } = variables
  const written = [command, own, ofJvm, ofLauncher].join(' ')
  const sizeMb = Math.max(heapMb(limits?.memoryMb, machineMb), initialHeapMb(written))
  const heap = SETS_HEAP.test(written) ? '' : `-Xmx${Math.ceil(sizeMb)}m`

  // Java prints both variables, so the value stays as it is, and the log can mask it if it is a secret.
  const added = PASSES_OPTIONS.test(command) ? '' : own
  const options = LAUNCHER_OPTION.test(added)
    ? { JAVA_TOOL_OPTIONS: [heap, ofJvm], JDK_JAVA_OPTIONS: [ofLauncher, added] }
    : { JAVA_TOOL_OPTIONS: [heap, ofJvm, added] }

  const joined = Object.entries(options).map(([name, parts]) => [name, parts.filter(Boolean).join(' ')] as const)
  return Object.fromEntries(joined.filter(([, value]) => value !== ''))
}

function heapMb(limitMb: number | undefined, machineMb: number): number {
  if (limitMb === undefined) return Math.min(machineMb / 4, UNLIMITED_HEAP_MB_MAX)

  const fittingMb = Math.min(limitMb * 0.75, limitMb - OUTSIDE_HEAP_MB)
  return Math.max(fittingMb, limitMb / 2)
}

/** A JVM does not start if its initial heap exceeds the maximum. */
function initialHeapMb(options: string): number {
  const [, size = 0, unit = 'm'] = /-Xms(\d+)([kmg])/i.exec(options) ?? []
  return Number(size) * (MB_OF_UNIT[unit.toLowerCase()] ?? 1)
}
