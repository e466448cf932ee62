/* Divides a job's commands into the steps whose results later builds can reuse. */
import { hash } from 'node:crypto'
import { REUSED_STEPS_MAX } from '../../bundles/contract/build.ts'
import { type BuildJob, isInstallerVariable } from '../contract/build.ts'
import type { StepPlan } from '../tool/reusable-steps.ts'
import type { WorkspaceSteps } from '../tool/workspace-source.ts'

export interface ReusableStep {
  /** The indexes of its commands. */
  commands: number[]
  /** Those of the job's variables that it gets. */
  variables: Record<string, string>
}

/**
 * A step gets no variable that its key does not cover, so a reused step has the result that it would have had.
 * @param bootId part of each key, because a power cut can damage the files of a step
 */
export function planSteps(
  { commands, secrets, salt }: BuildJob,
  variables: Record<string, string>,
  workspace: WorkspaceSteps | undefined,
  bootId: string,
): { steps: ReusableStep[]; plan: StepPlan } {
  const indexes = [...commands.keys()]
  const known = indexes.filter((index) => commands[index]?.inputs !== undefined)
  const rest = indexes.slice(workspace?.start)
  const ofTools = Object.fromEntries(
    Object.entries(variables).filter(([name]) => isInstallerVariable(name) || workspace?.variables.includes(name)),
  )

  const ofWorkspace = workspace?.list.slice(0, REUSED_STEPS_MAX).map(({ length, runsOwnCode }) => ({
    commands: rest.splice(0, length),
    variables: runsOwnCode ? variables : ofTools,
  }))
  const steps = ofWorkspace ?? (known.length > 0 ? [{ commands: known, variables }] : [])

  const keyOf = (step: ReusableStep): string => {
    const own = step.commands.map((index) => commands[index])
    return hash('sha256', JSON.stringify([own, step.variables, Object.keys(secrets), salt, bootId]))
  }
  const knowsInputs = steps[0]?.commands.every((index) => known.includes(index)) === true
  return { steps, plan: { keys: steps.map(keyOf), knowsInputs, isWorkspace: workspace !== undefined } }
}
