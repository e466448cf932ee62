import { isQuiet, type Problem } from '../../live/problems.ts'
import { useDeployments } from '../../live/use-deployments.ts'
import { ProblemHeader } from './problem-header.tsx'

/** The header of the worst problem that needs attention, which names the others. Renders nothing if there are no problems. */
export function WorstProblem({ problems }: { problems: readonly Problem[] }) {
  const [first = problems[0], ...others] = problems.filter((problem) => !isQuiet(problem))
  const status = useDeployments().data?.find(({ deployment }) => deployment.service === first?.service)
  return first && <ProblemHeader trouble={first} others={others} status={status} hasWords />
}
