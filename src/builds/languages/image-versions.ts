import { intersects, minVersion, subset, valid } from 'semver'
import { DeployError } from '../../base/errors.ts'
import { impliedPins, pinProblem, type Runtime, runtimePins, RUNTIMES } from '../detect/runtime-pins.ts'

/** The versions for an app that accepts several, best first. Add new ones last, so that an upgrade of P2P Core changes no app's runtime. */
const PREFERRED: Record<Runtime, readonly string[]> = {
  node: ['24', '22', '26', '20', '18'],
  python: ['3.13', '3.12', '3.14', '3.11', '3.10', '3.9'],
  ruby: ['3.4', '3.3', '4.0', '3.2', '3.1', '2.7'],
  php: ['8.4', '8.3', '8.5', '8.2', '8.1', '8.0', '7.4'],
  go: ['1.26', '1.27'],
  java: ['21', '17', '25', '11', '8'],
}

/** The last images of these versions have Debian 11 or earlier, whose package sources are gone. */
const WITHOUT_PACKAGES: Partial<Record<Runtime, string>> = {
  php: '<8.1.20 || 8.2.0 - 8.2.6',
  python: '<3.7.17 || 3.8.0 - 3.8.16 || 3.9.0 - 3.9.16 || 3.10.0 - 3.10.11 || 3.11.0 - 3.11.3',
  ruby: '<3.1.4 || 3.2.0 - 3.2.1',
}

export function lacksPackageSources(runtime: Runtime, version: string): boolean {
  return subset(version, WITHOUT_PACKAGES[runtime] ?? '0.0.0')
}

/**
 * Chooses the version in the tag of a runtime's official image.
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID if a pin is unknown, or contradicts others
 */
export function imageVersion(folder: string, runtime: Runtime): { version: string; note: string } {
  const { title } = RUNTIMES[runtime]
  const pins = runtimePins(folder, runtime)
  const limits = [...pins, ...impliedPins(folder, runtime)]
  // Bundler insists on the patch version in a Gemfile.
  const enforced =
    runtime === 'ruby'
      ? pins.map((pin) => ({ ...pin, range: valid(pin.written.replace('ruby-', '')) ?? pin.range }))
      : pins
  const problem = pinProblem(runtime, enforced)
  const exact = limits.flatMap(
    ({ written }) => /^(?:ruby-|c?python[-@]|v|==? *)?(\d+\.\d+\.\d+)(-?p\d+)?$/.exec(written)?.[1] ?? [],
  )
  const parts = PREFERRED[runtime][0]?.split('.').length
  const lowest = limits.flatMap(
    ({ range }) =>
      minVersion(range ?? '*')
        ?.version.split('.', parts)
        .join('.') ?? [],
  )
  const candidates = [...new Set([...(runtime === 'java' ? [] : exact), ...PREFERRED[runtime], ...lowest])]
  const fitting = (all: typeof limits): string[] =>
    candidates.filter((each) => all.every(({ range = '*' }) => intersects(each, range)))
  const [version] = fitting(limits).length > 0 ? fitting(limits) : fitting(pins)
  const files = [...new Set(limits.map(({ file }) => file))].join(' and ')
  if (problem !== undefined || version === undefined) {
    const message = problem ?? `No version of ${title} suits ${files}. Correct one of them`
    throw new DeployError('P2P_BUNDLE_FOLDER_INVALID', message, { reason: 'build' })
  }
  const reason =
    files === '' ? `the default. To choose another, write it in .${runtime}-version` : `chosen from ${files}`
  const frozen = valid(version)
    ? '. The image of an exact version gets no security updates after the next patch release'
    : ''
  return { version, note: `Using ${title} ${version}, ${reason}${frozen}` }
}
