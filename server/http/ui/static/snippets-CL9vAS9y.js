import{aP as C,aj as y,p as n,ac as j,g as f,aX as m,aK as k,V as E,aS as l,aY as h,at as p,a9 as T,aV as d}from"./index-qb2MqpV2.js";const w=t=>`ci-${t}`;async function I(t,a,i,s,e){const o=`identity/entity/name/${a}`;await t.create(`the entity ${a}`,o,{});const[{id:c},{accessor:$}]=await Promise.all([f(o),f(`sys/auth/${s}`)]);await n(`sys/grants/entity/id/${c}`,{grants:i}),await n("identity/entity-alias",{name:e,canonical_id:c,mount_accessor:$})}async function A(t,a,i){await y(m(a),`The machine ${a}`);const{wrapping_token:s}=await t.make(`the machine ${a}`,()=>k(a,{policies:[i]}),()=>n(`${m(a)}/remove`).catch(o=>{if(!E(o,404))throw o})),e=await n("sys/wrapping/unwrap",{token:s});return{roleId:e.role_id,secretId:e.secret_id}}function S({platform:t,repository:a,branch:i,audience:s}){const e=t==="github"?"repository":"project_path",o=t==="github"?{ref:`refs/heads/${i}`}:{ref:i,ref_type:"branch"};return{role_type:"jwt",user_claim:e,bound_audiences:[s],bound_claims_type:"string",bound_claims:{[e]:a,...i?o:{}},token_ttl:"10m",token_max_ttl:"1h"}}async function N(t,a,i,s){const e=w(a);if((await C("auth")).some(({path:o})=>o===`${e}/`))throw new Error(`The auth method ${e} already exists. Choose another name.`);await y(`identity/entity/name/${e}`,`The entity ${e}`),await t.make(`the auth method ${e}`,()=>n(`sys/auth/${e}`,{type:"jwt",description:`CI jobs of ${s.repository}`}),()=>j(`sys/auth/${e}`)),await n(`auth/${e}/config`,{oidc_discovery_url:s.issuer}),await I(t,e,i,e,s.repository),await n(`auth/${e}/role/${a}`,S(s))}const u="secret.json",_=(t,a)=>t.replace(/^/gm," ".repeat(a)),r=(...t)=>t.filter(Boolean).join(`
`);function O({address:t,namespace:a,caCertificate:i},s){const e=r(`address = ${d(t)}`,a&&`namespace = ${d(a)}`,i&&`ca_cert = "${p}"`),o=`vault {
${_(e,2)}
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
`;if(!s)return o;const c=s.versioned?".Data.data":".Data",$=`{{ with secret ${JSON.stringify(s.apiPath)} }}{{ ${c} | toJSONPretty }}{{ end }}`;return`${o}
template {
  destination = "${u}"
  perms       = "0600"
  contents    = ${d($)}
}
`}const q=t=>r("chmod 600 secret-id","caveau agent -config=agent.hcl -exit-after-auth",t?`cat ${u}`:"ls -l token");function g(t,a,i){const s=o=>l(`${t.address}/v1/${T((t.namespace&&`${t.namespace}/`)+o)}`),e=`curl -sS --fail-with-body${t.caCertificate&&` --cacert ${p}`}`;return r(t.caCertificate&&`echo ${l(t.caCertificate)} >${p}`,`login=$(printf '{"role": "%s", "jwt": "%s"}' ${l(a)} "$jwt" |`,`  ${e} --data @- ${s(`auth/${w(a)}/login`)}) ||`,'  { echo "$login"; exit 1; }','token=$(printf %s "$login" | jq -r .auth.client_token)',i?r(`printf 'X-Vault-Token: %s' "$token" |`,`  ${e} -H @- ${s(i.apiPath)} |`,`  jq -e ${i.versioned?".data.data":".data"} >${u}`,`jq keys ${u} # prints the names of the fields, but not their values`):'echo "Logged in."')}function R(t,a,{branch:i,audience:s},e){const o=r(`jwt=$(printf 'Authorization: Bearer %s' "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" |`,`  curl -sSf -H @- "$ACTIONS_ID_TOKEN_REQUEST_URL"${l(`&audience=${encodeURIComponent(s)}`)} |`,"  jq -r .value)",g(t,a,e));return`on:
  push:${i&&`
    branches: [${h(i)}]`}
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
${_(o,10)}
`}function v(t,a,{branch:i,audience:s},e){return`read-secrets:
  image: alpine${i&&`
  rules:
    - if: ${h(`$CI_COMMIT_BRANCH == ${JSON.stringify(i)}`)}`}
  id_tokens:
    CAVEAU_ID_TOKEN:
      aud: ${h(s)}
  before_script:
    - apk add curl jq
  script:
    - |
${_(r("jwt=$CAVEAU_ID_TOKEN",g(t,a,e)),6)}
`}export{v as a,N as b,w as c,O as d,q as e,A as f,R as g};
