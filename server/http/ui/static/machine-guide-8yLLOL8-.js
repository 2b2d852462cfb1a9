import{a,aa as J,q as P,a1 as Q,X as Y,ab as z,H as x,ac as X,ad as L,s as m,g as N,a2 as Z,Y as ee,d as u,F as te,u as q,S as R,m as D,Q as M,n as ae,ae as ne,af as se,J as w,k as ie,ag as oe,x as re,y as ce,a4 as le,C as k,E as he,ah as ue}from"./index-DE8q2ynw.js";import{D as de}from"./done-button-YHLfK4uj.js";import{r as pe,q as T,b as I,c as A,C as _,a as fe,S as f,u as me,N as ge}from"./server-access-BhxXC4fc.js";const F={...z,level:"reader"};function ye({kvs:e,drafts:s,onChange:i,onDone:t}){return a(x,{action:async()=>{const o={};for(const c of await Promise.all(s.map(r=>X(r,e))))if(c){if(c.path in o)throw new Error(`${c.path} is listed twice.`);o[c.path]=c.level}t(o)},submitLabel:"Continue",children:[s.map((o,c)=>a("div",{class:"guide-grant",children:[a(J,{kvs:e,value:o,onChange:r=>i(s.map(g=>g===o?r:g))}),s.length>1?a(P,{label:"Remove this folder",icon:Q,kind:"bare",onClick:()=>i(s.filter(r=>r!==o))}):null]},c)),a(P,{label:"Add another folder",icon:Y,onClick:()=>i([...s,{...F}])})]})}const C="approle",j=e=>`ci-${e}`,H=e=>`machine-${e}`;async function W(e,s,i,t,n){const o=`identity/entity/name/${s}`;await e.create(`the entity ${s}`,o,{});const[{id:c},{accessor:r}]=await Promise.all([N(o),N(`sys/auth/${t}`)]);await m(`sys/grants/entity/id/${c}`,{grants:i}),await m("identity/entity-alias",{name:n,canonical_id:c,mount_accessor:r})}async function be(e,s,i){(await L("auth","approle")).some(({path:c})=>c===`${C}/`)||await m(`sys/auth/${C}`,{type:"approle"});const t=`auth/${C}/role/${s}`;await e.create(`the AppRole ${s}`,t,{token_ttl:"1h",token_max_ttl:"24h"});const{role_id:n}=await N(`${t}/role-id`);await W(e,H(s),i,C,n);const{secret_id:o}=await m(`${t}/secret-id`);return{roleId:n,secretId:o}}function $e({platform:e,repository:s,branch:i,audience:t}){const n=e==="github"?"repository":"project_path",o=e==="github"?{ref:`refs/heads/${i}`}:{ref:i,ref_type:"branch"};return{role_type:"jwt",user_claim:n,bound_audiences:[t],bound_claims_type:"string",bound_claims:{[n]:s,...i?o:{}},token_ttl:"10m",token_max_ttl:"1h"}}async function we(e,s,i,t){const n=j(s);if((await L("auth")).some(({path:o})=>o===`${n}/`))throw new Error(`The auth method ${n} already exists. Choose another name.`);await pe(`identity/entity/name/${n}`,`The entity ${n}`),await e.make(`the auth method ${n}`,()=>m(`sys/auth/${n}`,{type:"jwt",description:`CI jobs of ${t.repository}`}),()=>Z(`sys/auth/${n}`)),await m(`auth/${n}/config`,{oidc_discovery_url:t.issuer}),await W(e,n,i,n,t.repository),await m(`auth/${n}/role/${s}`,$e(t))}const v="secret.json",O=(e,s)=>e.replace(/^/gm," ".repeat(s)),y=(...e)=>e.filter(Boolean).join(`
`);function _e({address:e,namespace:s,caCertificate:i},t){const n=y(`address = ${A(e)}`,s&&`namespace = ${A(s)}`,i&&`ca_cert = "${_}"`),o=`vault {
${O(n,2)}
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
`;if(!t)return o;const c=t.versioned?".Data.data":".Data",r=`{{ with secret ${JSON.stringify(t.apiPath)} }}{{ ${c} | toJSONPretty }}{{ end }}`;return`${o}
template {
  destination = "${v}"
  perms       = "0600"
  contents    = ${A(r)}
}
`}const Ce=e=>y("chmod 600 secret-id","caveau agent -config=agent.hcl -exit-after-auth",e?`cat ${v}`:"ls -l token");function G(e,s,i){const t=o=>T(`${e.address}/v1/${ee((e.namespace&&`${e.namespace}/`)+o)}`),n=`curl -sS --fail-with-body${e.caCertificate&&` --cacert ${_}`}`;return y(e.caCertificate&&`echo ${T(e.caCertificate)} >${_}`,`login=$(printf '{"role": "%s", "jwt": "%s"}' ${T(s)} "$jwt" |`,`  ${n} --data @- ${t(`auth/${j(s)}/login`)}) ||`,'  { echo "$login"; exit 1; }','token=$(printf %s "$login" | jq -r .auth.client_token)',i?y(`printf 'X-Vault-Token: %s' "$token" |`,`  ${n} -H @- ${t(i.apiPath)} |`,`  jq -e ${i.versioned?".data.data":".data"} >${v}`,`jq keys ${v} # prints the names of the fields, but not their values`):'echo "Logged in."')}function Ee(e,s,{branch:i,audience:t},n){const o=y(`jwt=$(printf 'Authorization: Bearer %s' "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" |`,`  curl -sSf -H @- "$ACTIONS_ID_TOKEN_REQUEST_URL"${T(`&audience=${encodeURIComponent(t)}`)} |`,"  jq -r .value)",G(e,s,n));return`on:
  push:${i&&`
    branches: [${I(i)}]`}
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
${O(o,10)}
`}function Te(e,s,{branch:i,audience:t},n){return`read-secrets:
  image: alpine${i&&`
  rules:
    - if: ${I(`$CI_COMMIT_BRANCH == ${JSON.stringify(i)}`)}`}
  id_tokens:
    CAVEAU_ID_TOKEN:
      aud: ${I(t)}
  before_script:
    - apk add curl jq
  script:
    - |
${O(y("jwt=$CAVEAU_ID_TOKEN",G(e,s,n)),6)}
`}function ve(e,s){const i=Object.keys(e).filter(n=>n.endsWith("/")?s.startsWith(n):s===n),[t]=i.sort((n,o)=>o.length-n.length);return t!==void 0&&e[t]!=="writer"}async function Re(e){const s=async t=>t.endsWith("/")?(await ae(ne({folder:t}))??[]).map(n=>n.path):[t],i=(await Promise.all(Object.keys(e).map(s))).flat();return[...new Set(i)].filter(t=>ve(e,t)).sort()}function Se({role:e,grants:s,kvs:i}){const[t,n]=fe(),[o,c]=u("");te("appRole"in e,"Leave this page? The secret ID will not be shown again.");const r=q(()=>Re(s).catch(()=>[]),[]);return a(M,{query:r,children:g=>{const b=g.filter(l=>!("appRole"in e&&l.includes("?"))),d=o||b[0],p=i.find(l=>d?.startsWith(l.path)),$=p&&d?{apiPath:p.apiPath("data",d.slice(p.path.length)),versioned:p.versioned}:void 0;return a(R,{children:[a("p",{role:"status",children:["The role ",e.name," is ready. To change its access later, edit the grants of the entity"," ","appRole"in e?H(e.name):j(e.name)," on the Users page."]}),d?a(D,{label:"Secret to read",value:d,options:b.map(l=>[l,l]),onValueChange:c}):a("p",{class:"quiet",children:"No secret was found for the role to read, so this configuration only logs in."}),n,"appRole"in e?a(ke,{server:t,credentials:e.appRole,secret:$}):e.ci.platform==="github"?a(f,{label:"secrets.yml",fileName:"secrets.yml",text:Ee(t,e.name,e.ci,$),children:["Save this workflow in ",a("code",{children:".github/workflows/"}),", and push it to test the login. The runner must be able to reach this server."]}):a(f,{label:".gitlab-ci.yml",text:Te(t,e.name,e.ci,$),children:["Add this job to ",a("code",{children:".gitlab-ci.yml"}),", and push it to test the login. The runner must be able to reach this server."]})]})}})}function ke({server:e,credentials:{roleId:s,secretId:i},secret:t}){return a(R,{children:[a("p",{children:"Save these files in one directory on the machine."}),a(f,{label:"role-id",text:s}),a(f,{label:"secret-id",text:i,secrets:[i],children:"The secret ID is the machine's password. It is shown only once, and it does not expire."}),e.caCertificate?a(f,{label:_,fileName:_,text:e.caCertificate}):null,a(f,{label:"agent.hcl",fileName:"agent.hcl",text:_e(e,t)}),a(f,{label:"Test commands",text:Ce(t),children:["Run these commands in that directory. Without ",a("code",{children:"-exit-after-auth"}),", the agent keeps running and keeps its files up to date."]})]})}const Ae=[["approle","A machine or container (AppRole)"],["github","GitHub Actions"],["gitlab","GitLab CI"]],E={github:{issuer:"https://token.actions.githubusercontent.com",issuerHint:"For GitHub Enterprise Server, enter https://HOST/_services/token.",repositoryPattern:"[\\w.\\-]+/[\\w.\\-]+"},gitlab:{issuer:"https://gitlab.com",issuerHint:"If you host GitLab yourself, enter its address.",repositoryPattern:"[\\w.\\-]+(/[\\w.\\-]+)+"}};function Ne({grants:e,onBack:s,onCreated:i}){const t=me(),n=se(),[o,c]=u(""),[r,g]=u("approle"),[b,d]=u(""),[p,$]=u("main"),[l,U]=u({github:E.github.issuer,gitlab:E.gitlab.issuer}),[V,B]=u(null),S=V??n;return a(x,{action:async()=>{if(r==="approle")return i({name:o,appRole:await t.apply(()=>be(t,o,e))});if(!/^[\w.:/@%[\]-]+$/.test(S))throw new Error("The audience must be a name or URL without spaces or special characters.");if(!l[r].trim())throw new Error("The issuer is required.");const h={platform:r,issuer:l[r].trim().replace(/\/+$/,""),repository:b,branch:p,audience:S};await t.apply(()=>we(t,o,e,h)),i({name:o,ci:h})},submitLabel:"Create role",onCancel:s,cancelLabel:"Back",children:[a(w,{label:"Name",...ge,autofocus:!0,value:o,onValueChange:c,hint:"The name of the role, such as nas or deploy."}),a(D,{label:"Client",value:r,options:Ae,onValueChange:h=>g(h)}),r==="approle"?null:a(R,{children:[a(w,{label:"Repository",required:!0,pattern:E[r].repositoryPattern,title:"Enter one repository as OWNER/NAME, without wildcards.",value:b,onValueChange:d,hint:"Only jobs of this repository can log in. Enter OWNER/NAME with its exact capitalization."}),a(w,{label:"Branch",pattern:"[\\w.\\/\\-]+",title:"Enter one branch, without wildcards.",placeholder:"all branches and tags",value:p,onValueChange:$,hint:"If you leave this empty, anyone who can push to the repository can use the secrets."}),a(ie,{label:"More settings",children:[a(w,{label:"Issuer",value:l[r],onValueChange:h=>U({...l,[r]:h}),hint:E[r].issuerHint}),a(w,{label:"Audience",value:S,onValueChange:B,hint:"The role rejects tokens that were issued for any other audience."})]})]}),a("p",{children:"The role will have this access:"}),a("ul",{children:Object.entries(e).map(([h,K])=>a("li",{children:[oe(K)," access to ",h.endsWith("/")?"everything in ":"",a("code",{children:h})]},h))})]})}const Ie=[["Access","Choose the folders that the client may use."],["Role","The role defines how the client logs in."],["Connect","Copy the configuration, and test it."]];function Le(){const e=q(async()=>(await re()).map(ce),[]),[s,i]=u([F]),[t,n]=u(null),[o,c]=u(null);return a(M,{query:e,children:r=>r.length?a(R,{children:[a(le,{steps:Ie,current:o?2:t?1:0}),t?o?a(k,{title:"appRole"in o?"Connect the machine":"Connect the CI job",children:[a(Se,{role:o,grants:t,kvs:r}),a(de,{})]}):a(k,{title:"Create a role",children:a(Ne,{grants:t,onBack:()=>n(null),onCreated:c})}):a(k,{title:"Choose the secrets",children:a(ye,{kvs:r,drafts:s,onChange:i,onDone:n})})]}):a(he,{icon:ue,title:"There are no secrets yet",text:"Store a secret on the Secrets page first."})})}export{Le as MachineGuide};
