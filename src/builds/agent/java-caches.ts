import { join } from 'node:path'

/** Most builds end before the JVM's optimising compiler has earned back its CPU time. */
const QUICK_COMPILER = '-XX:TieredStopAtLevel=1'

/**
 * Returns the variables with which Maven and Gradle keep their downloads in a build's home folder. Java ignores HOME, and
 * the folder that it takes instead is empty in every new sandbox.
 * @param variables the build's own, which take precedence
 */
export function javaCacheVariables(home: string, variables: Readonly<Record<string, string>>): Record<string, string> {
  const {
    GRADLE_USER_HOME = join(home, '.gradle'),
    MAVEN_USER_HOME = join(home, '.m2'),
    MAVEN_OPTS: options = '',
  } = variables

  // Maven splits its options at spaces, even within quotes.
  const repository = /\s/.test(home) ? '' : `-Dmaven.repo.local=${join(home, '.m2/repository')}`
  return { GRADLE_USER_HOME, MAVEN_USER_HOME, MAVEN_OPTS: `${repository} ${QUICK_COMPILER} ${options}`.trim() }
}
