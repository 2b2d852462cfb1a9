import{b as n,r as o,G as t}from"./index-CDWO_FCy.js";function a({href:r=o(t)}){return n("p",{children:n("a",{class:"button main",href:r,children:"Done"})})}export{a as D};
