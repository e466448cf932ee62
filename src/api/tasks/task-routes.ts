import type { FastifyRequest } from 'fastify'
import { TaskRequests } from '../../access/projects/task-requests.ts'
import { coordinatorOnly } from '../../base/cluster/coordinator-only.ts'
import type { TaskChange } from '../../tasks/contract/task-admin.ts'
import {
  CHANGED_TASKS,
  SIGNAL_REQUEST,
  TASK_CHANGES,
  TASK_DETAILS,
  TASK_PAGE,
  TASK_PARAMS,
  TASK_CRITERIA,
  TASKS_QUERY,
} from '../../tasks/contract/task-schemas.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { App } from '../server/fastify-app.ts'
import { routesOf } from '../server/routes.ts'

const CHANGE_DOCS: Record<TaskChange, { verb: string; description: string }> = {
  retry: {
    verb: 'Retry',
    description: 'A waiting, dead or cancelled task runs now, with all its attempts again. Its saved steps stay.',
  },
  cancel: {
    verb: 'Cancel',
    description: 'The record stays. A running task is asked to stop, and counts as running until its handler returns.',
  },
  drop: { verb: 'Drop', description: 'The record is deleted, so its `id` can be used again.' },
}

/** Routes for finding and changing tasks. */
export function registerTaskRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'services')

  function tasksFor({ rights }: FastifyRequest): TaskRequests {
    const { membership, taskAdmin: tasks, projects, secrets } = needs
    if (!tasks || !projects || !secrets) throw coordinatorOnly(membership, 'list the tasks of the cluster')
    return new TaskRequests({ membership, tasks, projects, secrets }, rights)
  }

  route('GET /api/tasks', {
    operationId: 'listTasks',
    summary: 'List tasks, with their number in each state',
    querystring: TASKS_QUERY,
    response: { 200: TASK_PAGE },
    handler: (request) => {
      const { limit, cursor, ...selection } = request.query
      return tasksFor(request).list(selection, { limit, cursor })
    },
  })

  route('GET /api/tasks/{task}', {
    operationId: 'getTask',
    summary: "Show a task's parameters, steps, attempts and errors",
    description: 'Parameters, progress, results and the values of steps need the operator role. Secrets are masked.',
    params: TASK_PARAMS,
    response: { 200: TASK_DETAILS },
    handler: (request) => tasksFor(request).show(request.params.task),
  })

  route('POST /api/tasks/{task}/signal', {
    operationId: 'signalTask',
    summary: 'Send a signal to a task',
    description: 'A signal that arrives before its `waitFor` is kept.',
    params: TASK_PARAMS,
    body: SIGNAL_REQUEST,
    response: { 200: CHANGED_TASKS },
    handler: async (request) => {
      const { name, data } = request.body
      request.actNote = JSON.stringify({ name })
      await tasksFor(request).signal(request.params.task, name, data)
      return { changed: 1, unknown: [] }
    },
  })

  for (const change of TASK_CHANGES) {
    const { verb, description } = CHANGE_DOCS[change]
    route(`POST /api/tasks/{task}/${change}`, {
      operationId: `${change}Task`,
      summary: `${verb} a task`,
      description,
      params: TASK_PARAMS,
      response: { 200: CHANGED_TASKS },
      handler: async (request) => {
        await tasksFor(request).change(change, request.params.task)
        return { changed: 1, unknown: [] }
      },
    })

    route(`POST /api/tasks/${change}`, {
      operationId: `${change}Tasks`,
      summary: `${verb} all matching tasks`,
      description,
      body: TASK_CRITERIA,
      response: { 200: CHANGED_TASKS },
      handler: async (request) => {
        // An `id` is the user's own text, which may be confidential.
        const { id, ...shown } = request.body
        const selection = JSON.stringify({ ...shown, ...(id !== undefined && { id: '…' }) })
        request.actNote = selection

        const result = await tasksFor(request).changeAll(change, request.body)
        request.actNote = `${selection}: ${result.changed} changed`
        return result
      },
    })
  }
}
