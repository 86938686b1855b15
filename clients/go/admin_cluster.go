package kelda

import (
	"context"

	"github.com/kelda-io/kelda/clients/go/keldav1"
)

// GetStatus returns the status of some node, and of the cluster as that node sees it.
func (a Admin) GetStatus(ctx context.Context) (*keldav1.GetStatusResponse, error) {
	request := &keldav1.GetStatusRequest{}
	return repeatable[keldav1.GetStatusResponse](ctx, a, keldav1.ClusterService_GetStatus_FullMethodName, request)
}

// ListNodes returns the nodes in order of id.
func (a Admin) ListNodes(ctx context.Context) ([]*keldav1.Node, error) {
	request := &keldav1.ListNodesRequest{}
	response, err := repeatable[keldav1.ListNodesResponse](ctx, a, keldav1.ClusterService_ListNodes_FullMethodName, request)
	return response.GetNodes(), err
}

// GetAssignmentPlan returns the moves that would balance the cluster now.
func (a Admin) GetAssignmentPlan(ctx context.Context) (*keldav1.GetAssignmentPlanResponse, error) {
	request := &keldav1.GetAssignmentPlanRequest{}
	return repeatable[keldav1.GetAssignmentPlanResponse](ctx, a, keldav1.ClusterService_GetAssignmentPlan_FullMethodName, request)
}

// Rebalance carries the plan out now, and returns the moves that it has started.
func (a Admin) Rebalance(ctx context.Context) (*keldav1.RebalanceResponse, error) {
	request := &keldav1.RebalanceRequest{}
	return repeatable[keldav1.RebalanceResponse](ctx, a, keldav1.ClusterService_Rebalance_FullMethodName, request)
}

// DrainNode starts to move all replicas off a node, or cancels that.
func (a Admin) DrainNode(ctx context.Context, request *keldav1.DrainNodeRequest) (*keldav1.Node, error) {
	response, err := repeatable[keldav1.DrainNodeResponse](ctx, a, keldav1.ClusterService_DrainNode_FullMethodName, request)
	return response.GetNode(), err
}

// RemoveNode removes a node for good. Repeat it until the answer says that the node is removed.
func (a Admin) RemoveNode(ctx context.Context, request *keldav1.RemoveNodeRequest) (*keldav1.RemoveNodeResponse, error) {
	return atMostOnce[keldav1.RemoveNodeResponse](ctx, a, keldav1.ClusterService_RemoveNode_FullMethodName, request)
}

// TransferLeadership makes another replica the leader of a partition.
func (a Admin) TransferLeadership(ctx context.Context, request *keldav1.TransferLeadershipRequest) error {
	_, err := repeatable[keldav1.TransferLeadershipResponse](ctx, a, keldav1.ClusterService_TransferLeadership_FullMethodName, request)
	return err
}

// SetQuota sets a quota, or changes its rate.
func (a Admin) SetQuota(ctx context.Context, key *keldav1.QuotaKey, perSecond int64) error {
	request := &keldav1.SetQuotaRequest{Quota: &keldav1.Quota{Key: key, PerSecond: perSecond}}
	_, err := repeatable[keldav1.SetQuotaResponse](ctx, a, keldav1.ClusterService_SetQuota_FullMethodName, request)
	return err
}

// DeleteQuota deletes a quota. It also succeeds if there is none.
func (a Admin) DeleteQuota(ctx context.Context, key *keldav1.QuotaKey) error {
	request := &keldav1.DeleteQuotaRequest{Key: key}
	_, err := repeatable[keldav1.DeleteQuotaResponse](ctx, a, keldav1.ClusterService_DeleteQuota_FullMethodName, request)
	return err
}

// ListQuotas returns the quotas that are in force.
func (a Admin) ListQuotas(ctx context.Context) ([]*keldav1.QuotaInfo, error) {
	request := &keldav1.ListQuotasRequest{}
	response, err := repeatable[keldav1.ListQuotasResponse](ctx, a, keldav1.ClusterService_ListQuotas_FullMethodName, request)
	return response.GetQuotas(), err
}
