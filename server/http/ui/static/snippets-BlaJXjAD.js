import{aX as E,p as c,an as T,_ as g,bc as I,al as O,g as $,ax as S,bd as y,a_ as N,b7 as l,be as p,az as _,af as A,bb as f}from"./index-CDWO_FCy.js";import{r as C}from"./changes-D4KPzw4U.js";const m=e=>`ci-${e}`;async function q(e,a,o,s,t){const i=`identity/entity/name/${a}`;await e.create(`the entity ${a}`,i,{});const[{id:r},{accessor:h}]=await Promise.all([$(i),$(`sys/auth/${s}`)]);await c(`sys/grants/entity/id/${r}`,{grants:o}),await S("identity/entity-alias",{name:t,canonical_id:r,mount_accessor:h})}async function D(e,a,o){await C(y(a),`The machine ${a}`);const{wrapping_token:s}=await e.make(`the machine ${a}`,()=>N(a,{policies:[o]}),()=>c(`${y(a)}/remove`).catch(i=>{if(!g(i,404))throw i})),t=await c("sys/wrapping/unwrap",{token:s});return{roleId:t.role_id,secretId:t.secret_id}}function b({platform:e,repository:a,branch:o,audience:s}){const t=e==="github"?"repository":"project_path",i=e==="github"?{ref:`refs/heads/${o}`}:{ref:o,ref_type:"branch"};return{role_type:"jwt",user_claim:t,bound_audiences:[s],bound_claims_type:"string",bound_claims:{[t]:a,...o?i:{}},token_ttl:"10m",token_max_ttl:"1h"}}async function v(e,a){const o=t=>JSON.stringify(Object.entries(t.bound_claims??{}).sort()),s=(t="")=>t.replace(/\/+$/,"");for(const t of e)for(const i of await O(`auth/${t}role`)){if(o(await $(`auth/${t}role/${i}`))!==o(b(a)))continue;const r=await $(`auth/${t}config`);if(s(r.oidc_discovery_url)===s(a.issuer))throw new Error(`The job ${i} already has this repository and branch, so each job could read the other's secrets. Choose another branch, or give ${t.slice(0,-1)} more access on the Users page.`)}}async function J(e,a,o,s){const t=m(a),i=await E("auth");if(i.some(({path:n})=>n===`${t}/`))throw new Error(`The auth method ${t} already exists. Choose another name.`);await C(`identity/entity/name/${t}`,`The entity ${t}`);const r=i.filter(({type:n,path:k})=>n==="jwt"&&k.startsWith(m("")));await v(r.map(({path:n})=>n),s),await e.make(`the auth method ${t}`,()=>c(`sys/auth/${t}`,{type:"jwt",description:`CI jobs of ${s.repository}`}),()=>T(`sys/auth/${t}`));const h={oidc_discovery_url:s.issuer,...s.issuerCa?{oidc_discovery_ca_pem:s.issuerCa}:{}};await c(`auth/${t}/config`,h).catch(n=>{throw g(n,400)?new Error(`${I(n)}
Check the issuer and its certificate authority under More settings.`):n}),await q(e,t,o,t,s.repository),await c(`auth/${t}/role/${a}`,b(s))}const d="secret.json",w=(e,a)=>e.replace(/^/gm," ".repeat(a)),u=(...e)=>e.filter(Boolean).join(`
`);function K({address:e,namespace:a,caCertificate:o},s){const t=u(`address = ${f(e)}`,a&&`namespace = ${f(a)}`,o&&`ca_cert = "${_}"`),i=`vault {
${w(t,2)}
}

auto_auth {
  method "approle" {
    config = {
      role_id_file_path   = "role-id"
      secret_id_file_path = "secret-id"

      # Keep the secret ID, so that the agent can log in after a restart.
      remove_secret_id_file_after_reading = false
    }
  }

  sink "file" {
    config = {
      path = "token"
      mode = 0600
    }
  }
}
`;if(!s)return i;const r=s.versioned?".Data.data":".Data",h=`{{ with secret ${JSON.stringify(s.apiPath)} }}{{ ${r} | toJSONPretty }}{{ end }}`;return`${i}
template {
  destination = "${d}"
  perms       = "0600"
  contents    = ${f(h)}
}
`}const U=e=>u("chmod 600 secret-id","caveau agent -config=agent.hcl -exit-after-auth",e?`cat ${d}`:"ls -l token");function j(e,a,o){const s=i=>l(`${e.address}/v1/${A((e.namespace&&`${e.namespace}/`)+i)}`),t=`curl -sS --fail-with-body${e.caCertificate&&` --cacert ${_}`}`;return u(e.caCertificate&&`echo ${l(e.caCertificate)} >${_}`,`login=$(printf '{"role": "%s", "jwt": "%s"}' ${l(a)} "$jwt" |`,`  ${t} --data @- ${s(`auth/${m(a)}/login`)}) ||`,'  { echo "$login"; exit 1; }','token=$(printf %s "$login" | jq -r .auth.client_token)',o?u(`printf 'X-Vault-Token: %s' "$token" |`,`  ${t} -H @- ${s(o.apiPath)} |`,`  jq -e ${o.versioned?".data.data":".data"} >${d}`,`jq keys ${d} # prints the names of the fields, but not their values`):'echo "Logged in."')}function M(e,a,{branch:o,audience:s},t){const i=u(`jwt=$(printf 'Authorization: Bearer %s' "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" |`,`  curl -sSf -H @- "$ACTIONS_ID_TOKEN_REQUEST_URL"${l(`&audience=${encodeURIComponent(s)}`)} |`,"  jq -r .value)",j(e,a,t));return`on:
  push:${o&&`
    branches: [${p(o)}]`}
  workflow_dispatch:
permissions:
  id-token: write
  contents: read
jobs:
  secrets:
    runs-on: ubuntu-latest
    steps:
      - shell: bash
        run: |
${w(i,10)}
`}function P(e,a,{branch:o,audience:s},t){return`read-secrets:
  image: alpine${o&&`
  rules:
    - if: ${p(`$CI_COMMIT_BRANCH == ${JSON.stringify(o)}`)}`}
  id_tokens:
    CAVEAU_ID_TOKEN:
      aud: ${p(s)}
  before_script:
    - apk add curl jq
  script:
    - |
${w(u("jwt=$CAVEAU_ID_TOKEN",j(e,a,t)),6)}
`}export{P as a,J as b,m as c,K as d,U as e,D as f,M as g};
