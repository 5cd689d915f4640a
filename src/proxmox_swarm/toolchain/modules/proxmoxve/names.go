package main

import (
	"github.com/pulumi/pulumi-terraform-bridge/v3/pkg/tfbridge"
	shim "github.com/pulumi/pulumi-terraform-bridge/v3/pkg/tfshim"
)

// named gives each property, and those of its blocks, the name that the bridge would derive.
// Without it the bridge derives those of all properties anew for each value it compares:
// half of the time that the diff of a VM takes.
func named(properties shim.SchemaMap, infos map[string]*tfbridge.SchemaInfo) map[string]*tfbridge.SchemaInfo {
	fields := map[string]*tfbridge.SchemaInfo{}
	properties.Range(func(name string, schema shim.Schema) bool {
		field := tfbridge.SchemaInfo{}
		if given := infos[name]; given != nil {
			field = *given
		}
		field.Name = tfbridge.TerraformToPulumiNameV2(name, properties, infos)
		if block, ok := schema.Elem().(shim.Resource); ok && schema.Type() == shim.TypeList {
			field.Elem = &tfbridge.SchemaInfo{Fields: named(block.Schema(), nil)}
		}
		fields[name] = &field
		return true
	})
	return fields
}
