import type { Act } from '../../act/act.svelte'
import { plain } from '../../act/wording'
import type { Objects } from '../../api/client'
import { type Condition, repairOf } from '../../parts/condition'
import { route } from '../../route.svelte'
import t from '../../texts/en/setupha'

const path = '/v1/cluster/setup-ha'

/** haSetup is the dialog for the whole cluster. The page for host updates shows the progress. */
export function haSetup(unmovable = 'fail'): Act {
  const options = Object.entries(t.unmovables).map(([value, label]) => ({ value, label }))
  return {
    title: t.start,
    about: t.about,
    verb: t.start,
    done: t.done,
    others: true,
    choices: [{ name: 'unmovable', label: t.unmovable, hint: t.unmovableHint, value: unmovable, options }],
    steps: [{ name: t.start, change: (body) => ({ method: 'POST', path, body }) }],
    command: (_, chosen) => ['cluster', 'setup-ha', ...(chosen.unmovable === 'fail' ? [] : ['--unmovable', String(chosen.unmovable)])],
    then: ([answer]) => {
      if ((answer as Objects['Action']).task) route.go('/updates')
    },
  }
}

/** dialogOf is repairOf, except that the setup of HA gets its own dialog. That keeps the manual step of a failure. */
export function dialogOf(condition: Condition): Act | undefined {
  if (condition.advice?.action?.path !== path) return repairOf(condition)
  const manual = condition.state === 'failing' && (condition.advice.hint ?? condition.advice.manual)
  return { ...haSetup(), about: manual ? plain(manual) : t.about }
}
